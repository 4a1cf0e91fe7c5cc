//! Bindings to libpam (`pam(3)`): password check and account management, no sessions.
//!
//! libpam is loaded at run time, so that only nodes that use PAM need it. The conversation answers
//! hidden prompts with the password and rejects any other prompt.
#![allow(
    unsafe_code,
    reason = "libpam has a C interface; each call has a SAFETY comment"
)]

use std::ffi::{CStr, CString, c_char, c_int, c_void};
use std::path::Path;
use std::ptr;

use libloading::Library;
use nix::libc;

use crate::IdentityError;

/// The soname of Linux-PAM, the same in all distributions.
const LIBRARY: &str = "libpam.so.0";

// Constants of `security/_pam_types.h` in Linux-PAM. They are part of its ABI.
const SUCCESS: c_int = 0;
const BUF_ERR: c_int = 5;
const CONV_ERR: c_int = 19;
/// Return codes that reject this login: wrong password, or the account is unknown, locked, expired,
/// or must change its password. All other errors say nothing about the account.
const DENIED: [c_int; 8] = [
    6,  // PAM_PERM_DENIED
    7,  // PAM_AUTH_ERR
    10, // PAM_USER_UNKNOWN
    11, // PAM_MAXTRIES
    12, // PAM_NEW_AUTHTOK_REQD
    13, // PAM_ACCT_EXPIRED
    16, // PAM_CRED_EXPIRED
    27, // PAM_AUTHTOK_EXPIRED
];
const PROMPT_ECHO_OFF: c_int = 1;
const ERROR_MSG: c_int = 3;
const TEXT_INFO: c_int = 4;
const ITEM_USER: c_int = 2;
const SILENT: c_int = 0x8000;
const DISALLOW_NULL_AUTHTOK: c_int = 1;
/// `PAM_MAX_NUM_MSG`.
const MESSAGES_MAX: c_int = 32;

#[repr(C)]
struct Message {
    style: c_int,
    text: *const c_char,
}

#[repr(C)]
struct Response {
    text: *mut c_char,
    /// Unused, always 0.
    code: c_int,
}

type ConverseFn =
    unsafe extern "C" fn(c_int, *mut *const Message, *mut *mut Response, *mut c_void) -> c_int;

#[repr(C)]
struct Conversation {
    converse: ConverseFn,
    data: *mut c_void,
}

/// `pam_handle_t *`, opaque.
type Handle = *mut c_void;

type StartFn =
    unsafe extern "C" fn(*const c_char, *const c_char, *const Conversation, *mut Handle) -> c_int;
type StartConfdirFn = unsafe extern "C" fn(
    *const c_char,
    *const c_char,
    *const Conversation,
    *const c_char,
    *mut Handle,
) -> c_int;
type CallFn = unsafe extern "C" fn(Handle, c_int) -> c_int;
type GetItemFn = unsafe extern "C" fn(Handle, c_int, *mut *const c_void) -> c_int;
type StrerrorFn = unsafe extern "C" fn(Handle, c_int) -> *const c_char;

/// The functions of libpam.
pub(super) struct Pam {
    start: StartFn,
    /// `pam_start_confdir`, since libpam 1.4.
    start_confdir: Option<StartConfdirFn>,
    authenticate: CallFn,
    account: CallFn,
    end: CallFn,
    get_item: GetItemFn,
    strerror: StrerrorFn,
    /// Keeps the functions above loaded.
    _library: Library,
}

impl Pam {
    /// Loads libpam.
    pub(super) fn open() -> Result<Pam, IdentityError> {
        let load_failed = |error: libloading::Error| {
            let error = std::error::Error::source(&error).unwrap_or(&error);
            let reason = format!(
                "cannot load {LIBRARY} ({error}): \
                 install it (Debian: libpam0g) or use another kind"
            );
            IdentityError::misconfigured("kind", reason)
        };
        // SAFETY: libpam has no initialisation code with requirements for the caller. The function
        // types match its manual pages. The library is stored in the same struct, so it stays
        // loaded as long as the functions can be called.
        unsafe {
            let library = Library::new(LIBRARY).map_err(load_failed)?;
            Ok(Pam {
                start: *library.get(b"pam_start\0").map_err(load_failed)?,
                start_confdir: library
                    .get(b"pam_start_confdir\0")
                    .ok()
                    .map(|symbol| *symbol),
                authenticate: *library.get(b"pam_authenticate\0").map_err(load_failed)?,
                account: *library.get(b"pam_acct_mgmt\0").map_err(load_failed)?,
                end: *library.get(b"pam_end\0").map_err(load_failed)?,
                get_item: *library.get(b"pam_get_item\0").map_err(load_failed)?,
                strerror: *library.get(b"pam_strerror\0").map_err(load_failed)?,
                _library: library,
            })
        }
    }

    /// True if libpam can read services from another directory than `/etc/pam.d`.
    pub(super) fn takes_directory(&self) -> bool {
        self.start_confdir.is_some()
    }

    /// Checks the password and that the account may be used. Blocks as long as the PAM modules do.
    pub(super) fn authenticate(
        &self,
        service: &str,
        dir: Option<&Path>,
        login: &str,
        password: &str,
    ) -> Result<(), IdentityError> {
        let c_string =
            |text: &str| CString::new(text).map_err(|_| IdentityError::InvalidCredentials);
        let mut secret = zeroize::Zeroizing::new(c_string(password)?.into_bytes_with_nul());
        let login = c_string(login)?;
        let conversation = Conversation {
            converse,
            data: secret.as_mut_ptr().cast(),
        };
        let dir = dir.and_then(Path::to_str).map(c_string).transpose()?;
        let mut transaction =
            self.begin(&c_string(service)?, dir.as_deref(), &login, &conversation)?;
        transaction.call(self.authenticate, DISALLOW_NULL_AUTHTOK)?;
        transaction.call(self.account, DISALLOW_NULL_AUTHTOK)?;
        transaction.is_about(&login)
    }

    fn begin<'a>(
        &'a self,
        service: &CStr,
        dir: Option<&CStr>,
        login: &CStr,
        conversation: &'a Conversation,
    ) -> Result<Transaction<'a>, IdentityError> {
        let mut handle: Handle = ptr::null_mut();
        let (service, login) = (service.as_ptr(), login.as_ptr());
        // SAFETY: the strings are NUL-terminated and outlive the call, which copies them. The
        // conversation outlives the transaction, which borrows it. `handle` is an out parameter.
        let code = unsafe {
            match (dir, self.start_confdir) {
                (Some(dir), Some(start)) => {
                    start(service, login, conversation, dir.as_ptr(), &raw mut handle)
                }
                (None, _) => (self.start)(service, login, conversation, &raw mut handle),
                (Some(_), None) => {
                    let reason = "needs libpam 1.4 or newer: remove `pam_dir`";
                    return Err(IdentityError::misconfigured("pam_dir", reason));
                }
            }
        };
        if code != SUCCESS || handle.is_null() {
            let reason = format!("cannot start a PAM transaction: code {code}");
            return Err(IdentityError::unavailable(reason));
        }
        Ok(Transaction {
            pam: self,
            handle,
            last_code: SUCCESS,
            _conversation: conversation,
        })
    }
}

/// A PAM transaction. Ended on drop.
struct Transaction<'a> {
    pam: &'a Pam,
    handle: Handle,
    /// The return code of the last call, which `pam_end` takes.
    last_code: c_int,
    _conversation: &'a Conversation,
}

impl Transaction<'_> {
    fn call(&mut self, function: CallFn, flags: c_int) -> Result<(), IdentityError> {
        // SAFETY: the handle belongs to this transaction, which has not ended.
        self.last_code = unsafe { function(self.handle, flags | SILENT) };
        match self.last_code {
            SUCCESS => Ok(()),
            code if DENIED.contains(&code) => Err(IdentityError::InvalidCredentials),
            code => Err(IdentityError::unavailable(format!(
                "PAM error: {}",
                self.error_message(code)
            ))),
        }
    }

    /// Checks that the transaction still has this login: a PAM module may replace `PAM_USER`.
    fn is_about(&self, login: &CStr) -> Result<(), IdentityError> {
        let mut item: *const c_void = ptr::null();
        // SAFETY: the handle is valid as above. `item` is an out parameter; `PAM_USER` is a string
        // or null. libpam owns the string, which is read before the next call.
        let same = unsafe {
            let code = (self.pam.get_item)(self.handle, ITEM_USER, &raw mut item);
            code == SUCCESS && !item.is_null() && CStr::from_ptr(item.cast()) == login
        };
        if same {
            Ok(())
        } else {
            Err(IdentityError::InvalidCredentials)
        }
    }

    fn error_message(&self, code: c_int) -> String {
        // SAFETY: the handle is valid as above. The string, if not null, is a constant of libpam.
        let message = unsafe {
            let text = (self.pam.strerror)(self.handle, code);
            (!text.is_null()).then(|| CStr::from_ptr(text).to_string_lossy().into_owned())
        };
        crate::sanitize::printable(&format!("{} (code {code})", message.unwrap_or_default()))
    }
}

impl Drop for Transaction<'_> {
    fn drop(&mut self) {
        // SAFETY: the handle is valid and not used afterwards.
        unsafe { (self.pam.end)(self.handle, self.last_code) };
    }
}

/// The conversation function (`pam_conv(3)`): answers hidden prompts with the password, ignores
/// messages and rejects any other prompt, for example for a one-time code.
///
/// # Safety
/// `messages` must point to `count` pointers to messages, as in Linux-PAM, and `responses` must be
/// writable; the caller frees the responses with `free`. `data` must be the password,
/// NUL-terminated.
unsafe extern "C" fn converse(
    count: c_int,
    messages: *mut *const Message,
    responses: *mut *mut Response,
    data: *mut c_void,
) -> c_int {
    let Ok(len) = usize::try_from(count) else {
        return CONV_ERR;
    };
    if !(1..=MESSAGES_MAX).contains(&count) || messages.is_null() || responses.is_null() {
        return CONV_ERR;
    }
    // SAFETY: the caller guarantees the above. `calloc` returns zeroed memory, so responses without
    // text are null pointers, which `free_all` and libpam skip.
    unsafe {
        let array: *mut Response = libc::calloc(len, size_of::<Response>()).cast();
        if array.is_null() {
            return BUF_ERR;
        }
        for i in 0..len {
            let code = match (**messages.add(i)).style {
                PROMPT_ECHO_OFF => {
                    let copy = libc::strdup(data.cast());
                    (*array.add(i)).text = copy;
                    if copy.is_null() { BUF_ERR } else { SUCCESS }
                }
                ERROR_MSG | TEXT_INFO => SUCCESS,
                _ => CONV_ERR,
            };
            if code != SUCCESS {
                free_all(array, len);
                return code;
            }
        }
        *responses = array;
    }
    SUCCESS
}

/// Zeroes and frees the texts, then frees the responses.
///
/// # Safety
/// `array` must be an array of `len` responses from `calloc`, each text null or from `strdup`.
unsafe fn free_all(array: *mut Response, len: usize) {
    // SAFETY: the caller guarantees the above; nothing is used after it is freed.
    unsafe {
        for i in 0..len {
            let text = (*array.add(i)).text;
            if !text.is_null() {
                libc::explicit_bzero(text.cast(), libc::strlen(text));
                libc::free(text.cast());
            }
        }
        libc::free(array.cast());
    }
}

#[cfg(test)]
#[path = "libpam/tests.rs"]
mod tests;
