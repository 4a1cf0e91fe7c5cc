//! Withholds uploads from guests.

use crate::item::{Item, Kind};

/// What a guest gets in place of an item. `is_top` is true for the first one of the requested path.
pub(super) fn for_guest(item: Item, is_top: bool) -> Option<Item> {
    let kind = match item.kind {
        // The message would tell of an uploaded file or link in the path.
        Kind::Unreadable(_) if is_top => Kind::Absent,
        _ if !item.details.is_uploaded => return Some(item),
        Kind::File(_) if item.is_continued() => return None,
        // The job has put this file there, so it must not be missing silently.
        Kind::File(_) | Kind::NotKept(..) => Kind::Unreadable(format!(
            "{} has the content of an upload, which guests do not get",
            item.path
        )),
        _ if is_top => Kind::Absent,
        _ => return None,
    };
    Some(Item::new(item.path, kind))
}
