//! Validation of the annotations of a job.

use alloc::format;
use alloc::string::String;

use super::validate::excerpt;
use super::{FieldError, JobSpec, field_error};
use crate::limits::{ANNOTATION_BYTES_MAX, ANNOTATIONS_MAX, NAME_BYTES_MAX};
use crate::name::is_printable_name;

impl JobSpec {
    /// The keys and values of the annotations.
    pub(super) fn annotation_texts(&self) -> impl Iterator<Item = &String> {
        let annotations = self.annotations.iter();
        annotations.flat_map(|(key, value)| [key, value])
    }

    pub(super) fn annotation_error(&self) -> Option<FieldError> {
        let count = self.annotations.len();
        let bytes: usize = self.annotation_texts().map(String::len).sum();
        let invalid_key = || self.annotations.keys().find(|key| !is_printable_name(key));
        let (message, hint) = if count > ANNOTATIONS_MAX {
            let message = format!("{count} annotations, at most {ANNOTATIONS_MAX}");
            (message, "use fewer annotations")
        } else if bytes > ANNOTATION_BYTES_MAX {
            let message = format!("{bytes} bytes together, at most {ANNOTATION_BYTES_MAX}");
            (message, "put large data into a volume")
        } else {
            let key = excerpt(invalid_key()?);
            let message = format!("the key `{key}` is not 1 to {NAME_BYTES_MAX} printable bytes");
            (message, "use a short key without control characters")
        };
        Some(field_error("annotations", message, hint))
    }
}

#[cfg(test)]
mod tests {
    use alloc::string::ToString;

    use super::*;

    fn error(annotations: impl IntoIterator<Item = (String, String)>) -> Option<String> {
        let spec = JobSpec {
            annotations: annotations.into_iter().collect(),
            ..JobSpec::default()
        };
        spec.annotation_error().map(|error| error.message)
    }

    #[test]
    fn count_size_and_keys_are_limited() {
        let many = |count: usize| (0..count).map(|key| (key.to_string(), String::new()));
        assert_eq!(error(many(ANNOTATIONS_MAX)), None);
        assert!(error(many(ANNOTATIONS_MAX + 1)).is_some());
        let large = |bytes: usize| [("k".into(), "v".repeat(bytes - 1))];
        assert_eq!(error(large(ANNOTATION_BYTES_MAX)), None);
        assert!(error(large(ANNOTATION_BYTES_MAX + 1)).is_some());
        assert!(error([("a\nb".into(), String::new())]).is_some());
    }
}
