"""Writes the workbooks in this directory. Requires openpyxl, pandas, XlsxWriter and LibreOffice."""

import datetime
import subprocess
import zipfile

import openpyxl
import pandas

DAY = datetime.datetime(2026, 3, 1, 14, 5)
FORMATS = [
    ("007", "@"),
    (7, "000"),
    (123456789012345, "General"),
    (0.1 + 0.2, "General"),
    (1.1, "0.00"),
    (0.125, "0%"),
    (-1234567.5, '#,##0.0" ng"'),
    (12345, '"S"000-000'),
    (True, "General"),
    (DAY, "mm-dd-yy"),
    (DAY, "dd.mm.yyyy hh:mm"),
    (DAY, "d-mmm h:mm AM/PM"),
    (datetime.timedelta(hours=30), "[h]:mm:ss"),
]


def write(name, change):
    book = openpyxl.Workbook()
    for row in (["Run of March"], [], ["sample", "value"], ["a", 1], ["b"]):
        book.active.append(row)
    change(book.active)
    book.save(f"{name}.xlsx")


def add_formats(sheet):
    for value, code in FORMATS:
        sheet.append(["c", value])
        sheet.cell(sheet.max_row, 2).number_format = code


def add_styles(sheet):
    font = openpyxl.styles.Font(name="x" * 500_000)
    for row in range(1, 40):
        sheet.cell(row, 1).font = font
        sheet.cell(row, 1).number_format = "0" * row


def hide_rows(sheet):
    """Hides the title, three samples and an empty row, and a row of another worksheet."""
    for sample in "cdef":
        sheet.append([sample, 1])
    for row in (1, 5, 7, 8, 12):
        sheet.row_dimensions[row].hidden = True
    sheet.title = "R&D"
    sheet.parent.create_sheet("Empty", 0).row_dimensions[4].hidden = True


write("hidden", hide_rows)
subprocess.run(["soffice", "--convert-to", "xlsx", "--outdir", "saved", "hidden.xlsx"], check=True)
write("formats", add_formats)
write("two", lambda sheet: sheet.parent.copy_worksheet(sheet))
write("formula", lambda sheet: sheet.cell(5, 2, "=B4"))
write("error", lambda sheet: sheet.cell(5, 2, "#N/A"))
write("digits", lambda sheet: sheet.cell(5, 2, 12345678901234567))
write("merged", lambda sheet: sheet.merge_cells("B4:B5"))
write("corner", lambda sheet: sheet.cell(1_048_576, 16_384, "x"))
write("wide", lambda sheet: [sheet.cell(row, 16_384, "x") for row in range(1, 40)])
write("styles", add_styles)
write("bomb", lambda sheet: None)
with zipfile.ZipFile("bomb.xlsx", "a", zipfile.ZIP_DEFLATED) as archive:
    archive.writestr("xl/padding.xml", " " * (5 << 20))
frame = pandas.DataFrame({"Sample ID": ["007", "b"], "day": [DAY.date(), None]})
frame.to_excel("pandas.xlsx", engine="xlsxwriter")
