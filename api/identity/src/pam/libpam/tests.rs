//! Tests of the PAM conversation function. Transactions are tested in `tests/providers/pam.rs`.

use super::*;

/// Calls the conversation with messages of these styles; returns its code and the responses.
fn call_converse(styles: &[c_int]) -> (c_int, Vec<Option<String>>) {
    let text = c"Password: ";
    let messages: Vec<Message> = styles
        .iter()
        .map(|style| Message {
            style: *style,
            text: text.as_ptr(),
        })
        .collect();
    let mut pointers: Vec<*const Message> = messages.iter().map(ptr::from_ref).collect();
    let mut responses: *mut Response = ptr::null_mut();
    let mut secret = c"hunter2".to_owned().into_bytes_with_nul();
    let count = c_int::try_from(styles.len()).unwrap();
    // SAFETY: the arguments are those that libpam passes.
    unsafe {
        let data = secret.as_mut_ptr().cast();
        let code = converse(count, pointers.as_mut_ptr(), &raw mut responses, data);
        if code != SUCCESS {
            assert!(responses.is_null());
            return (code, Vec::new());
        }
        let mut texts = Vec::new();
        for i in 0..styles.len() {
            let text = (*responses.add(i)).text;
            let copy = || CStr::from_ptr(text).to_str().unwrap().to_owned();
            texts.push((!text.is_null()).then(copy));
        }
        free_all(responses, styles.len());
        (code, texts)
    }
}

#[test]
fn hidden_prompt_gets_the_password_and_messages_get_nothing() {
    let password = || Some("hunter2".to_owned());
    assert_eq!(
        call_converse(&[PROMPT_ECHO_OFF]),
        (SUCCESS, vec![password()])
    );
    let mixed = [TEXT_INFO, PROMPT_ECHO_OFF, ERROR_MSG];
    assert_eq!(
        call_converse(&mixed),
        (SUCCESS, vec![None, password(), None])
    );
}

#[test]
fn other_prompts_are_rejected() {
    const PROMPT_ECHO_ON: c_int = 2;
    const BINARY_PROMPT: c_int = 7;
    for style in [PROMPT_ECHO_ON, BINARY_PROMPT, 0, -1] {
        assert_eq!(
            call_converse(&[PROMPT_ECHO_OFF, style]),
            (CONV_ERR, Vec::new())
        );
    }
    assert_eq!(call_converse(&[]).0, CONV_ERR);
    assert_eq!(call_converse(&[TEXT_INFO; 32]).0, SUCCESS);
    assert_eq!(call_converse(&[TEXT_INFO; 33]).0, CONV_ERR);
}

#[test]
fn transaction_with_another_user_is_rejected() {
    let dir = tempfile::tempdir().unwrap();
    std::fs::write(dir.path().join("test"), "auth required pam_permit.so\n").unwrap();
    let dir = CString::new(dir.path().to_str().unwrap()).unwrap();
    let mut secret = c"hunter2".to_owned().into_bytes_with_nul();
    let conversation = Conversation {
        converse,
        data: secret.as_mut_ptr().cast(),
    };
    let pam = Pam::open().unwrap();
    let started = pam.begin(c"test", Some(&dir), c"daemon", &conversation);
    let transaction = started.unwrap();
    assert!(transaction.is_about(c"daemon").is_ok());
    for other in [c"root", c"Daemon", c"daemo", c""] {
        let result = transaction.is_about(other);
        assert!(
            matches!(result, Err(IdentityError::InvalidCredentials)),
            "{other:?}"
        );
    }
}
