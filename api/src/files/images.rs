//! The images that the heads store (ADR 61).

pub(crate) mod image_draft;
pub(crate) mod image_export;
pub(crate) mod stored_images;
