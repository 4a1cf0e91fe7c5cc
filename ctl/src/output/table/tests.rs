//! Expected tables for terminals of various widths, and CSV.
#![allow(clippy::unwrap_used, reason = "a panic is how a test fails")]

use super::*;

type Row = (u32, &'static str, &'static str);

fn columns() -> [Column<Row>; 4] {
    [
        Column::right("id", ColumnPriority::Always, |row, _| row.0.to_string()),
        Column::left("kind", ColumnPriority::Low, |row, _| row.1.into()),
        Column::left("more", ColumnPriority::Wide, |_, _| "wide".into()),
        Column::left("text", ColumnPriority::Normal, |row, _| row.2.into()),
    ]
}
const ROWS: [Row; 2] = [
    (7, "short", "a text that goes on"),
    (1_000, "x", "b, \"c\""),
];

fn layout(width: Option<usize>, names: &[String]) -> Layout<'_> {
    let view = View {
        now: jiff::Timestamp::UNIX_EPOCH,
        interactive: width.is_some(),
        utc: true,
        color: false,
    };
    Layout {
        names,
        wide: false,
        header: true,
        width,
        view,
    }
}

#[test]
fn without_a_terminal_the_table_is_complete() {
    let expected = "  ID  KIND   TEXT\n   7  short  a text that goes on\n1000  x      b, \"c\"\n";
    assert_eq!(
        layout(None, &[]).table(&ROWS, &columns()).unwrap(),
        expected
    );
}

#[test]
fn narrow_terminal_drops_columns_and_truncates_the_last() {
    let table = |width| layout(Some(width), &[]).table(&ROWS, &columns()).unwrap();
    assert!(table(40).contains("short"));
    let cut = "  ID  KIND   TEXT\n   7  short  a text that goe…\n1000  x      b, \"c\"\n";
    assert_eq!(table(29), cut);
    assert_eq!(
        table(26),
        "  ID  TEXT\n   7  a text that goes on\n1000  b, \"c\"\n"
    );
    assert_eq!(table(20), "  ID\n   7\n1000\n");
    let only = ["id".to_owned(), "text".to_owned()];
    let priority = [
        Column::right("id", ColumnPriority::Always, |row: &Row, _| {
            row.0.to_string()
        }),
        Column::left("text", ColumnPriority::Always, |row, _| row.2.into()),
    ];
    let cut = layout(Some(14), &only).table(&ROWS, &priority).unwrap();
    assert_eq!(cut, "  ID  TEXT\n   7  a text \u{2026}\n1000  b, \"c\"\n");
}

#[test]
fn columns_are_selected_or_added_by_name() {
    let names = |text: &str| text.split(',').map(str::to_owned).collect::<Vec<_>>();
    let head = |text: &str| {
        let names = names(text);
        let table = layout(None, &names).table(&ROWS, &columns()).unwrap();
        table
            .lines()
            .next()
            .unwrap()
            .split_whitespace()
            .map(str::to_owned)
            .collect::<Vec<_>>()
    };
    assert_eq!(head("text,id"), ["TEXT", "ID"]);
    assert_eq!(head("+more"), ["ID", "KIND", "TEXT", "MORE"]);
    let unknown = names("colour");
    let error = layout(None, &unknown).table(&ROWS, &columns()).unwrap_err();
    assert_eq!(error.hint.as_deref(), Some("columns: id,kind,more,text"));
}

#[test]
fn csv_values_with_commas_and_quotes_are_quoted() {
    let names = ["id".to_owned(), "text".to_owned()];
    let csv = layout(None, &names).csv(&ROWS, &columns()).unwrap();
    assert_eq!(
        csv,
        "id,text\n7,a text that goes on\n1000,\"b, \"\"c\"\"\"\n"
    );
}

#[test]
fn control_characters_are_replaced() {
    let rows = [(1, "a\r\nb", "c\td")];
    let table = layout(None, &[]).table(&rows, &columns()).unwrap();
    assert_eq!(table, "ID  KIND  TEXT\n 1  a  b  c d\n");
}

#[test]
fn wide_characters_count_as_two_columns() {
    let rows = [(1, "\u{57fa}\u{56e0}", "x"), (2, "e\u{301}t", "y")];
    let table = layout(None, &[]).table(&rows, &columns()).unwrap();
    assert_eq!(
        table,
        "ID  KIND  TEXT\n 1  \u{57fa}\u{56e0}  x\n 2  e\u{301}t    y\n"
    );
    assert_eq!(truncate("\u{57fa}\u{56e0}\u{7ec4}", 4), "\u{57fa}\u{2026}");
}

#[test]
fn csv_has_plain_values_with_the_unit_in_the_name() {
    let size = Column::right("mem", ColumnPriority::Always, |_: &Row, _| "1.5K".into());
    let columns = [size.csv("memory_bytes", |_, _| "1536".into())];
    let csv = layout(None, &[]).csv(&ROWS, &columns).unwrap();
    assert_eq!(csv, "memory_bytes\n1536\n1536\n");
    let names = ["mem".to_owned()];
    let selected = layout(None, &names).csv(&ROWS, &columns).unwrap();
    assert_eq!(selected, csv);
}

#[test]
fn empty_columns_are_hidden_on_a_terminal() {
    let rows = [(1, "", "x"), (2, "", "y")];
    let table = |width, rows: &[Row]| layout(width, &[]).table(rows, &columns()).unwrap();
    assert_eq!(table(Some(40), &rows), "ID  TEXT\n 1  x\n 2  y\n");
    assert!(table(None, &rows).contains("KIND"));
    assert!(table(Some(40), &[]).contains("KIND"));
}

#[test]
fn csv_contains_no_formulas() {
    let cells = ["=1+1", "@a,b", "-1+1", "-1.5", "-"].map(str::to_owned);
    assert_eq!(
        csv_line(cells.into_iter()),
        "'=1+1,\"'@a,b\",'-1+1,-1.5,-\n"
    );
}
