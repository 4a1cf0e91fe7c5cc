"""Run by test_files_of_tools.py: what pandas, openpyxl and R write comes back cell for cell."""

import json
import os
import random
import subprocess
import sys
import zipfile
from pathlib import Path

import openpyxl
import pandas

NAMES = ["sample", "id", "type", "file", "dose", "run", "name"]
TEXTS = [
    "control",
    "blank",
    "-",
    "---",
    "+",
    "007",
    "1,5",
    "a;b",
    "x|y",
    'a "b"',
    "a.fq",
    "Total",
    "é ü",
    "a\nb",
]
FORMATS = ["General", "0.00", "0", "0.00E+00"]
OFFLINE = {"PATH": os.environ["PATH"], "HOME": os.getcwd()}
OF_R = """for (seed in commandArgs(TRUE)) {
    table <- read.csv(paste0(seed, "-a.csv"), colClasses = "character")
    write.csv(table, paste0(seed, "-r.csv"))
    write.csv2(table, paste0(seed, "-r2.csv"), row.names = FALSE)
    write.table(table, paste0(seed, "-r.tsv"), sep = "\\t", qmethod = "double")
    write.table(table, paste0(seed, "-r.txt"), qmethod = "double")
}"""


def write(seed):
    rng = random.Random(seed)
    columns = rng.sample(NAMES, rng.randint(2, 5))

    def number():
        return float(f"{rng.randint(-99999, 99999)}e{rng.randint(-14, 16)}")

    kinds = rng.choices([lambda: rng.choice(TEXTS), number], [2, 1], k=len(columns))
    rows = [[kind() for kind in kinds] for _ in range(rng.randint(1, 6))]
    frame = pandas.DataFrame(rows, columns=columns)
    frame.to_csv(f"{seed}-a.csv", index=False)
    frame.to_csv(f"{seed}-b.csv", sep=rng.choice(",;\t"))
    frame.to_excel(f"{seed}-c.xlsx")
    book = openpyxl.Workbook()
    for row in [columns, *rows]:
        book.active.append(row)
        for cell in book.active[book.active.max_row]:
            cell.number_format = rng.choice(FORMATS)
    book.create_sheet("Help").append(["Fill in one row for each sample."])
    book.save(f"{seed}-d.xlsx")
    with zipfile.ZipFile(f"{seed}-d.xlsx") as old, zipfile.ZipFile(f"{seed}-e.xlsx", "w") as new:
        for entry in old.infolist():
            content = old.read(entry)
            # A time stamp whose flags announce three times, but which has two.
            entry.extra = b"UT\x09\x00\x07" + bytes(8)
            new.writestr(entry, content)
    return columns, rows


tables = {str(seed): write(seed) for seed in range(int(sys.argv[1]))}
for program in sys.argv[2:]:
    Path("write.R").write_text(OF_R)
    subprocess.run(["env", "LC_ALL=C.UTF-8", program, "write.R", *tables], check=True)
for seed, (columns, rows) in tables.items():
    for file in Path().glob(f"{seed}-*"):
        argv = ["goctl", "submit", "--dry-run", "-o", "json", "--each-row", file, "--", "true"]
        read = json.loads(subprocess.check_output(argv, env=OFFLINE))
        assert read["columns"] == columns, (file, read)
        for row, texts in zip(rows, read["rows"], strict=True):
            values = [type(value)(text) for value, text in zip(row, texts, strict=True)]
            assert values == row, (file, texts, row)
        print(file)
