//! Finds the hidden or filtered rows and columns of a worksheet, which calamine does not report.

use std::collections::BTreeSet;
use std::io::{BufReader, Cursor};

use quick_xml::XmlVersion;
use quick_xml::events::{BytesStart, Event};

use super::{NOTED_RANGES_MAX, Row, letters};

type Archive<'a> = zip::ZipArchive<Cursor<&'a [u8]>>;

/// The numbers of those `rows` that the worksheet `name` hides, and the letters of such columns.
/// `None` if it cannot be read. The caller has limited the unpacked size of the workbook.
pub(super) fn find(
    bytes: &[u8],
    name: &str,
    rows: &[Row],
) -> Option<(BTreeSet<usize>, Vec<String>)> {
    let mut archive = Archive::new(Cursor::new(bytes)).ok()?;
    let path = worksheet_path(&mut archive, name)?;
    let (mut hidden, mut number) = (BTreeSet::new(), 0_usize);
    each_tag(&mut archive, &path, "row", |row| {
        let own = attribute(row, "r").and_then(|own| own.parse().ok());
        number = own.unwrap_or(number.saturating_add(1));
        let is_hidden = matches!(attribute(row, "hidden").as_deref(), Some("1" | "true"))
            || attribute(row, "ht").is_some_and(|height| height.parse() == Ok(0.0_f64));
        if is_hidden && rows.binary_search_by_key(&number, |row| row.number).is_ok() {
            hidden.insert(number);
        }
    })?;
    let width = rows.iter().map(Row::width).max()?;
    let mut columns = Vec::new();
    each_tag(&mut archive, &path, "col", |range| {
        let bound = |name| {
            attribute(range, name)
                .and_then(|text| text.parse::<usize>().ok())
                .unwrap_or(1)
        };
        if matches!(attribute(range, "hidden").as_deref(), Some("1" | "true")) {
            let range = bound("min").saturating_sub(1)..bound("max").min(width);
            columns.extend(range.take(NOTED_RANGES_MAX - columns.len()).map(letters));
        }
    })?;
    Some((hidden, columns))
}

fn worksheet_path(archive: &mut Archive<'_>, name: &str) -> Option<String> {
    let workbook = related_part(archive, "", |relationship| {
        attribute(relationship, "Type").is_some_and(|kind| kind.ends_with("/officeDocument"))
    })?;
    let mut id = None;
    each_tag(archive, &workbook, "sheet", |sheet| {
        if id.is_none() && attribute(sheet, "name").as_deref() == Some(name) {
            id = attribute(sheet, "id");
        }
    })?;
    let id = id?;
    related_part(archive, &workbook, |relationship| {
        attribute(relationship, "Id").as_ref() == Some(&id)
    })
}

/// The path to which a relationship of the part `from` leads. The package itself has an empty path.
fn related_part(
    archive: &mut Archive<'_>,
    from: &str,
    is_wanted: impl Fn(&BytesStart<'_>) -> bool,
) -> Option<String> {
    let (dir, file) = from.split_at(from.rfind('/').map_or(0, |slash| slash + 1));
    let (list, mut target) = (format!("{dir}_rels/{file}.rels"), None);
    each_tag(archive, &list, "Relationship", |relationship| {
        if is_wanted(relationship) {
            target = attribute(relationship, "Target");
        }
    })?;
    let target = target?;
    let absolute = target.strip_prefix('/').map(String::from);
    Some(absolute.unwrap_or_else(|| format!("{dir}{target}")))
}

/// Visits the tags with this name in a part. Names of parts ignore case.
fn each_tag(
    archive: &mut Archive<'_>,
    path: &str,
    name: &str,
    mut visit: impl FnMut(&BytesStart<'_>),
) -> Option<()> {
    let index = (0..archive.len()).find(|index| {
        let part = archive.by_index(*index);
        part.is_ok_and(|part| {
            let own = String::from_utf8_lossy(part.name_raw()).replace('\\', "/");
            own.eq_ignore_ascii_case(path)
        })
    })?;
    let mut xml = quick_xml::Reader::from_reader(BufReader::new(archive.by_index(index).ok()?));
    xml.config_mut().check_end_names = false;
    let mut buffer = Vec::new();
    loop {
        buffer.clear();
        match xml.read_event_into(&mut buffer).ok()? {
            Event::Start(tag) | Event::Empty(tag) if tag.local_name().into_inner() == name => {
                visit(&tag);
            }
            Event::Eof => return Some(()),
            _ => {}
        }
    }
}

fn attribute(tag: &BytesStart<'_>, name: &str) -> Option<String> {
    let mut attributes = tag.attributes();
    // The search for repeated attributes would take more than linear time.
    let mut valid = attributes.with_checks(false).map_while(Result::ok);
    let found = valid.find(|attribute| attribute.key.local_name().into_inner() == name)?;
    Some(found.normalized_value(XmlVersion::Implicit1_0).ok()?.into())
}
