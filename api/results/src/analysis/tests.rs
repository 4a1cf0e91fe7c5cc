//! Tables from the names of files, errors by row, and what an author may offer.

use std::collections::BTreeMap;

use api_types::analyses::run::{RunRequest, UploadedFile};
use api_types::analyses::{AnalysisRequest, ArrangeRequest, Form, SampleTable};
use api_types::problem::FieldError;
use serde_json::{Value, json};

use super::given::{Earlier, Given};
use super::{StepMark, arrange, form, offer};

fn paired() -> Form {
    serde_json::from_value(json!({
        "title": "QC",
        "report": "report/index.html",
        "fields": [
            {"name": "MIN", "type": "number", "default": "20", "min": 0},
            {"name": "TRIM", "type": "flag"},
            {"name": "GENOME", "type": "file", "optional": true},
        ],
        "samples": [
            {"name": "r1", "type": "file", "pattern": "*.fq *.fastq.gz"},
            {"name": "r2", "type": "file", "pattern": "*.fq *.fastq.gz", "optional": true},
        ],
    }))
    .unwrap()
}

/// Rows end in `;`, and the first has the columns.
fn table(text: &str) -> SampleTable {
    let cells = |row: &str| Vec::from_iter(row.trim().split(',').map(String::from));
    let mut rows = text.split(';').map(cells);
    SampleTable {
        columns: rows.next().unwrap(),
        rows: rows.collect(),
    }
}

fn words(text: &str) -> Vec<String> {
    text.split_whitespace().map(String::from).collect()
}

/// The rows and the notes, or no rows and the errors.
fn arranged(before: &str, known: &str, files: &str) -> (String, String) {
    // The earlier files of a run follow a `|`.
    let (known, earlier) = known.split_once('|').unwrap_or((known, ""));
    let request = ArrangeRequest {
        samples: paired().samples,
        table: table(before),
        known_files: words(known),
        earlier_files: words(earlier),
        files: words(files),
    };
    let done = match arrange::arrange(&request) {
        Ok(done) => done,
        Err(errors) => return (String::new(), lines(&errors).join("; ")),
    };
    let rows = Vec::from_iter(done.table.rows.iter().map(|row| row.join(",")));
    (rows.join("; "), done.notes.join("; "))
}

fn lines(errors: &[FieldError]) -> Vec<String> {
    let line = |error: &FieldError| format!("{}: {}", error.field, error.message);
    errors.iter().map(line).collect()
}

fn request(rows: &str, files: &str) -> RunRequest {
    let uploaded = |name| UploadedFile {
        name,
        upload: "sha256:1".into(),
        digest: "0123456789abcdef".into(),
    };
    RunRequest {
        table: table(rows),
        files: words(files).into_iter().map(uploaded).collect(),
        ..RunRequest::default()
    }
}

fn refusals(request: &RunRequest) -> Vec<String> {
    lines(&form::fill(&paired(), request, &Earlier::default()).unwrap_err())
}

#[test]
fn files_become_rows_with_their_mates() {
    for (files, rows) in [
        ("b_R2.fq a_R1.fq b_R1.fq", "a,a_R1.fq,; b,b_R1.fq,b_R2.fq"),
        (
            "x_S1_L001_R1_001.fastq.gz x_S1_L001_R2_001.fastq.gz x_S1_L002_R1_001.fastq.gz",
            "x_S1_L001,x_S1_L001_R1_001.fastq.gz,x_S1_L001_R2_001.fastq.gz; \
             x_S1_L002,x_S1_L002_R1_001.fastq.gz,",
        ),
        ("R1_R2.fq R1_R1.fq", "R1,R1_R1.fq,R1_R2.fq"),
        ("SRR1_1.fq SRR1_2.fq", "SRR1,SRR1_1.fq,SRR1_2.fq"),
        (
            "m_1.fq m_2.fq m_3.fq",
            "m_1,m_1.fq,; m_2,m_2.fq,; m_3,m_3.fq,",
        ),
        (
            "s_01.fq s_02.fq p.A.FQ",
            "p.A,p.A.FQ,; s_01,s_01.fq,; s_02,s_02.fq,",
        ),
        (
            "v:a/x_R1.fq v:b/x_R1.fq v:a/x_R2.fq v:b/x_R2.fq",
            "a_x,v:a/x_R1.fq,v:a/x_R2.fq; b_x,v:b/x_R1.fq,v:b/x_R2.fq",
        ),
        (
            "w_R1.fq w_R2.fq w_R3.fq",
            "w_R1,w_R1.fq,; w_R2,w_R2.fq,; w_R3,w_R3.fq,",
        ),
        (
            "t_1_R1_val_1.fq t_1_R2_val_2.fq",
            "t_1,t_1_R1_val_1.fq,t_1_R2_val_2.fq",
        ),
        (
            "t_0.fq t_1.fq t_2.fq",
            "t_0,t_0.fq,; t_1,t_1.fq,; t_2,t_2.fq,",
        ),
        ("l_F.fq l_R.fq m_F.fq", "l,l_F.fq,l_R.fq; m_F,m_F.fq,"),
        ("l.rev.fq l.fwd.fq", "l,l.fwd.fq,l.rev.fq"),
        ("C1_f1.fq C1_r2.fq", "C1,C1_f1.fq,C1_r2.fq"),
        ("lungR1.fq lungR2.fq", "lung,lungR1.fq,lungR2.fq"),
        ("SRR1.fq SRR2.fq", "SRR1,SRR1.fq,; SRR2,SRR2.fq,"),
        (
            "S_1.trimmed.fq S_2.trimmed.fq",
            "S,S_1.trimmed.fq,S_2.trimmed.fq",
        ),
        ("S_1_val_1.fq S_2_val_2.fq", "S,S_1_val_1.fq,S_2_val_2.fq"),
        ("l_I1.fq l_R1.fq l_R2.fq", "l,l_R1.fq,l_R2.fq"),
        (
            "fam_I1.fq fam_I2.fq",
            "fam_I1,fam_I1.fq,; fam_I2,fam_I2.fq,",
        ),
        (
            "b1/reads0.fq b2/reads0.fq",
            "b1,b1/reads0.fq,; b2,b2/reads0.fq,",
        ),
        (
            "b1/reads0.fq b1/reads7.fq b2/reads0.fq",
            "b1,b1/reads0.fq,; b1,b1/reads7.fq,; b2,b2/reads0.fq,",
        ),
        (
            "a/fq/R1.fq a/fq/R2.fq b/fq/R1.fq b/fq/R2.fq",
            "a,a/fq/R1.fq,a/fq/R2.fq; b,b/fq/R1.fq,b/fq/R2.fq",
        ),
        ("b.fq b_2.fq", "b,b.fq,; b,,b_2.fq"),
        ("a_2.fq a_R1.fq", "a,,a_2.fq; a,a_R1.fq,"),
        ("._a.fq x_I1_001.fq x_R1_001.fq", "x,x_R1_001.fq,"),
        ("v:a/x_R1.fq v:b/x_R2.fq", "x,v:a/x_R1.fq,; x,,v:b/x_R2.fq"),
    ] {
        assert_eq!(arranged("", "", files).0, rows);
    }
    for (files, note) in [
        ("a_1.fq a_2.fq", "replicates"),
        ("a.bam", "`a.bam` is left out"),
        ("x_I2_001.fq", "index reads"),
        ("x_L001_R1_001.fq x_L002_R1_001.fq", "lanes, chunks"),
        ("a_R1.fq a_R2.fq b_R1.fq", "`b` has no file for `r2`"),
    ] {
        assert!(arranged("", "", files).1.contains(note), "{files}");
    }
    assert_eq!(arranged("", "", "a_R1.fq b_R1.fq").1, "");
}

#[test]
fn index_reads_join_their_sample_in_a_column_for_them() {
    let mut samples = paired().samples;
    let index = json!({"name": "i1", "type": "file", "pattern": "*_I1_*"});
    samples.push(serde_json::from_value(index).unwrap());
    let request = ArrangeRequest {
        samples,
        files: words("x_I1_001.fq x_R1_001.fq x_R2_001.fq"),
        ..ArrangeRequest::default()
    };
    let rows = arrange::arrange(&request).unwrap().table.rows;
    assert_eq!(rows, [words("x x_R1_001.fq x_R2_001.fq x_I1_001.fq")]);
}

#[test]
fn file_of_a_field_does_not_become_a_sample() {
    let (rows, error) = arranged("sample,r1; a,a.fq", "| a.fq (GENOME)/g.fq", "g.fq");
    assert!(rows.is_empty() && error.contains("the field `GENOME` has"));
    let (rows, _) = arranged("sample,r1; a,old/g.fq", "| (GENOME)/g.fq", "");
    assert_eq!(rows, "a,old/g.fq,");
}

#[test]
fn sheet_with_another_folder_does_not_get_the_earlier_files() {
    let (rows, _) = arranged("sample,r1; a,batch2/a.fq; c,batch2/c.fq", "| a.fq", "c.fq");
    assert_eq!(rows, "a,batch2/a.fq,; c,c.fq,");
}

#[test]
fn slips_in_a_sheet_are_named() {
    let files = "a_R1.fq a_R2.fq b_R2.fq";
    for (rows, warning) in [
        ("a,a_R1.fq,a_R2.fq; b,a_R1.fq,", "`a` and `b` both have"),
        ("a,a_R2.fq,a_R1.fq", "are not its first and second"),
        ("a,a_R1.fq,b_R2.fq", "are not its first and second"),
    ] {
        let request = request(&format!("sample,r1,r2; {rows}"), files);
        let filled = form::fill(&paired(), &request, &Earlier::default()).unwrap();
        assert!(filled.doubts[0].contains(warning), "{rows}");
        let (_, notes) = arranged(&format!("sample,r1,r2; {rows}"), "", "");
        assert!(notes.contains(warning), "{rows}");
    }
}

/// The doubts of a run whose table was proposed from these files.
fn doubts_of_files(files: &str) -> String {
    let arranged = arrange::arrange(&ArrangeRequest {
        samples: paired().samples,
        files: words(files),
        ..ArrangeRequest::default()
    });
    let arranged = arranged.unwrap();
    let request = RunRequest {
        table: arranged.table,
        proposed: arranged.proposed,
        ..RunRequest::default()
    };
    doubts_of(request, &Earlier::default())
}

/// The doubts of a run with a sheet.
fn doubts(rows: &str, earlier_rows: &str) -> String {
    let with_header = |rows: &str| format!("sample,r1,r2; {rows}");
    let mut earlier = Earlier::default();
    if !earlier_rows.is_empty() {
        earlier.request.table = table(&with_header(earlier_rows));
    }
    doubts_of(request(&with_header(rows), ""), &earlier)
}

/// Takes all files from a volume.
fn doubts_of(mut request: RunRequest, earlier: &Earlier) -> String {
    let cells = request.table.rows.iter_mut().flat_map(|row| &mut row[1..]);
    for cell in cells.filter(|cell| !cell.is_empty()) {
        cell.insert_str(0, "v:");
    }
    let filled = form::fill(&paired(), &request, earlier).unwrap();
    filled.doubts.join("; ")
}

#[test]
fn files_that_may_be_one_sample_are_doubtful() {
    for (files, doubt) in [
        ("S_1.fq S_2.fq S_3.fq", "mates"),
        ("w_R1.fq w_R2.fq w_R3.fq", "mates"),
        ("k_left.fq k_right.fq", "mates"),
        ("m_1_liver.fq m_2_liver.fq", "mates"),
        ("a_R1.fq a_R2.fq b_R1.fq", "lacks the mate"),
        ("l_L2_R1.fq l_L2_R2.fq l_L4_R1.fq l_L4_R2.fq", "lanes"),
        ("l_S1_L001_R1_001.fq l_S1_L002_R1_001.fq", "lanes"),
        ("l_lane_1.fq l_lane_2.fq", "lanes"),
        ("l_S1_R1_001.fq l_S13_R1_001.fq", "lanes"),
        ("l_HAAAADSX5_L1_R1.fq l_22BBBBLT3_L3_R1.fq", "lanes"),
        (
            "F_pass_b01_a1b2c3d4_0.fq F_pass_b01_99ffee00_0.fq",
            "chunks",
        ),
        ("l_F.fq l_R.fq m_F.fq", "lacks the mate"),
        ("l_R1_001.fq l_R1_002.fq", "chunks"),
        ("l_S1_L001_R1_001.fq l_S1_L001_R1_002.fq", "chunks"),
        ("l.part_001.fq l.part_002.fq", "chunks"),
        (
            "F_pass_b01_ab_0.fq F_pass_b01_ab_1.fq F_pass_b01_ab_2.fq",
            "chunks",
        ),
        ("F_pass_b01_ab_7.fq F_pass_b01_ab_8.fq", "chunks"),
        ("t_0.fq t_1.fq t_2.fq", "chunks"),
        ("run1/liver.fq run2/liver.fq", "lanes"),
        ("V350_L01_57_R1.fq V351_L03_57_R1.fq", "lanes"),
        ("l_HAAAADSX5_R1.fq l_22BBBBLT3_R1.fq", "lanes"),
        ("FAK1_pass_b01_ab_0.fq FAL2_pass_b01_cd_0.fq", "chunks"),
        ("l_1P.fq l_1U.fq l_2P.fq l_2U.fq", "mates"),
        ("l.fq l_topup.fq", "lanes"),
        ("sample_1_L1.fq sample_1_L2.fq", "lanes"),
        ("sample_L1.fq sample_L2.fq", "lanes"),
        ("wt_rep1_a.fq wt_rep1_b.fq", "lanes"),
        ("lane1.fq lane2.fq", "lanes"),
        ("liverL001_R1.fq liverL002_R1.fq", "lanes"),
        ("liverF.fq liverR.fq", "mates"),
        ("WTR1.fq WTR2.fq", "mates"),
        ("wtr1.fq wtr2.fq", "mates"),
        ("3.fq 4.fq", "chunks"),
        ("liver_prep1.fq liver_prep2.fq", "lanes"),
        ("wtfwd.fq wtrev.fq", "mates"),
        ("fwdwt.fq revwt.fq", "mates"),
        ("1f.fq 1r.fq", "mates"),
        ("wtl1_R1.fq wtl1_R2.fq wtl2_R1.fq wtl2_R2.fq", "lanes"),
        ("mouse11.fq mouse12.fq mouse12b.fq", "lanes"),
        ("s1_S1_L001_R1_001.fq s1_S1_L002_R1_001.fq", "lanes"),
        ("SRR1_a.fq SRR1_b.fq", "lanes"),
        ("WTL001.fq WTL002.fq", "lanes"),
        ("S1F.fq S1R.fq", "mates"),
        ("forward.fq reverse.fq barcodes.fq", "index reads"),
        ("left.fq right.fq", "mates"),
        ("ctrl_1.fq ctrl_2.fq", "replicates"),
    ] {
        let found = doubts_of_files(files);
        assert!(found.contains(doubt), "{files}: {found}");
    }
}

#[test]
fn ordinary_files_are_not_doubtful() {
    for files in [
        "a_R1.fq a_R2.fq b_R1.fq b_R2.fq c.fq",
        "a_S1_L001_R1_001.fq a_S1_L001_I1_001.fq b_S2_L001_R1_001.fq",
        "SRR1_1.fq SRR1_2.fq SRR2_1.fq SRR2_2.fq",
        "s1.fq s2.fq wt_rep1.fq wt_rep2.fq mouse11.fq mouse12.fq",
        "sample_1.fq sample_2.fq sample_3.fq patient_07.fq patient_08.fq",
        "wt_rep_1_R1.fq wt_rep_1_R2.fq wt_rep_2_R1.fq wt_rep_2_R2.fq ko_rep_1.fq",
        "a_R1.trimmed.fq a_R2.trimmed.fq b_R1.trimmed.fq b_R2.trimmed.fq",
        "liver.fq lung.fq heart.fq day_0.fq day_7.fq",
        "SRR1_pass_1.fq SRR1_pass_2.fq",
        "wtRep1.fq wtRep2.fq",
        "barcode01/reads0.fq barcode02/reads0.fq",
    ] {
        assert_eq!(doubts_of_files(files), "", "{files}");
    }
}

#[test]
fn rows_are_doubtful_unless_their_user_has_decided() {
    let crossed = "A,A_1.fq,B_2.fq; B,B_1.fq,A_2.fq";
    assert!(doubts(crossed, "").contains("`v:A_1.fq` and `v:B_2.fq`"));
    assert!(doubts("a,l_R1.fq,; b,l_R2.fq,", "").contains("paired reads"));
    assert_eq!(doubts("l_L1,l_L1.fq,; l_L2,l_L2.fq,", ""), "");
    assert_eq!(doubts("ctrl,ctrl_1.fq,ctrl_2.fq", ""), "");
    assert_eq!(super::names::path_key("./x//l.fq"), ("", vec!["x", "l.fq"]));
    assert_eq!(doubts(&format!("{crossed}; c,c.fq,"), crossed), "");
    let more = doubts(&format!("{crossed}; c,c_R2.fq,c_R1.fq"), crossed);
    assert!(more.starts_with("the sample `c` has"), "{more}");
}

#[test]
fn file_that_would_be_lost_is_doubtful_or_refused() {
    let mut given = request("sample,r1; a,a.fq", "a.fq");
    given.left_out = words("._a.fq md5sum.txt a_I1_001.fq b.fastq");
    let filled = form::fill(&paired(), &given, &Earlier::default()).unwrap();
    assert!(filled.doubts[0].starts_with("no column takes `b.fastq`"));
    assert_eq!(
        refusals(&request("sample,r1,r_2; a,a.fq,b.fq", "a.fq b.fq")),
        ["Samples: the files in the column `r_2` would not be used"]
    );
}

#[test]
fn file_takes_the_cell_that_has_its_name() {
    let sheet = "Sample,R1,age; liver,C:\\seq\\a.fq,3; lung,data/b.fq,4";
    let (rows, notes) = arranged(sheet, "a.fq", "b.fq");
    assert_eq!(rows, "liver,a.fq,; lung,b.fq,");
    assert_eq!(notes, "the analysis does not use the columns `age`");

    let picked = "sample,r1; a,v:run1/a.fq";
    let (rows, notes) = arranged(picked, "v:run1/a.fq", "a.fq");
    assert_eq!(
        (&*rows, &*notes),
        (
            "a,a.fq,",
            "the sample `a` has `a.fq` in place of `v:run1/a.fq`"
        )
    );
    assert_eq!(arranged(picked, "a.fq", "").0, "a,v:run1/a.fq,");
    let dropped = arranged("sample,r1; liver,b1/a.fq", "b1/a.fq", "b2/a.fq");
    assert_eq!(dropped.0, "liver,b1/a.fq,; a,b2/a.fq,");
    assert_eq!(
        arranged(picked, "", "v:run2/a.fq").0,
        "a,v:run1/a.fq,; a,v:run2/a.fq,"
    );

    let (rows, _) = arranged("sample,r1; a,\u{fc}.fq", "", "u\u{308}.fq");
    assert_eq!(rows, "a,u\u{308}.fq,");

    // One file must not stand for two that a sheet tells apart.
    let (rows, _) = arranged("sample,r1; one,1/a.fq; two,2/a.fq", "a.fq", "");
    assert_eq!(rows, "one,1/a.fq,; two,2/a.fq,");
}

#[test]
fn file_takes_no_cell_that_names_another_folder() {
    let sheet = "sample,r1; A,b1/r.fq; B,b2/r.fq";
    let all = arranged(sheet, "", "p/b1/r.fq p/b2/r.fq p/b3/r.fq").0;
    assert_eq!(all, "A,p/b1/r.fq,; B,p/b2/r.fq,; r,p/b3/r.fq,");
    let other = arranged("sample,r1; A,b1/r.fq", "", "b2/r.fq").0;
    assert_eq!(other, "A,b1/r.fq,; r,b2/r.fq,");
    let (_, error) = arranged(sheet, "", "x/b1/r.fq y/b1/r.fq");
    assert!(error.contains("several files or cells"), "{error}");
}

#[test]
fn file_that_can_belong_to_several_rows_is_refused() {
    let shared = "sample,r1; a,form-files/1/x.fq; b,form-files/1/x.fq";
    for (before, known, files) in [
        ("sample,r1; a,1/x.fq; b,2/x.fq", "1/x.fq 2/x.fq", "x.fq"),
        ("sample,r1; a,v:1/x.fq; b,v:2/x.fq", "", "x.fq"),
        (shared, "form-files/1/x.fq", "x.fq"),
        ("sample,r1; a,x.fq", "x.fq", "1/x.fq 2/x.fq"),
    ] {
        let (rows, error) = arranged(before, known, files);
        assert!(rows.is_empty() && error.contains("that of `a`"), "{before}");
    }
    let sheet = "sample,r1; a,old/x.fq; b,old/x.fq";
    let (rows, _) = arranged(sheet, "form-files/1/x.fq", "x.fq");
    assert_eq!(rows, "a,x.fq,; b,x.fq,");
    let (rows, error) = arranged("", "", "w_R1_1.fq w_R1_2.fq w_R2_1.fq w_R2_2.fq");
    assert!(rows.is_empty() && error.contains("two numbers"), "{rows}");
}

#[test]
fn defaults_cannot_multiply_a_request() {
    let mut samples = paired().samples;
    let long = |number| json!({"name": format!("c{number}"), "default": "x".repeat(4_000)});
    samples.extend((0..40).map(|number| serde_json::from_value(long(number)).unwrap()));
    let request = ArrangeRequest {
        samples,
        files: (0..1_000).map(|number| format!("s{number}.fq")).collect(),
        ..ArrangeRequest::default()
    };
    let errors = arrange::arrange(&request).map(drop).unwrap_err();
    assert!(errors[0].message.contains("has at most"), "{errors:?}");
}

#[test]
fn wrong_cells_are_refused_by_row() {
    let rows = "sample,r1,r2; a,a.fq,a.fq; a,b.fq,; c,,; d/e,v:../x.fq,; f,v:x.bam,; \
                g,v:g.fq,; h,w:h.fq,";
    assert_eq!(
        refusals(&request(rows, "a.fq")),
        [
            "Row 1 (a), r2: `a.fq` is in this row twice",
            "Row 2 (a), Sample: row 1 has the same name",
            "Row 2 (a), r1: the file `b.fq` is missing",
            "Row 3 (c), r1: is empty",
            "Row 4 (d/e), Sample: is no valid name",
            "Row 4 (d/e), r1: `v:../x.fq` is no path in a volume",
            "Row 5 (f), r1: `v:x.bam` does not match `*.fq *.fastq.gz`",
            "Row 7 (h), r1: earlier rows have a file of another volume here",
        ]
    );
    assert_eq!(
        refusals(&request("patient,fq; a,a.fq", "a.fq")),
        [
            "Samples: the sheet lacks the column `sample`",
            "Samples: the sheet lacks the column `r1`",
        ]
    );
    for (name, value, refusal) in [
        ("MIN", "2,5", "MIN: `2,5` is no number"),
        ("MIN", "-1", "MIN: `-1` is below 0"),
        ("MIN", "inf", "MIN: `inf` is no number"),
        ("TRIM", "maybe", "TRIM: `maybe` is no flag"),
        ("min", "1", "min: the form has no such field"),
    ] {
        let mut request = request("sample,r1; a,a.fq", "a.fq");
        request.values.insert(name.into(), value.into());
        assert_eq!(refusals(&request), [refusal]);
    }
}

#[test]
fn form_is_read_back_from_its_jobs() {
    let mut request = request(
        "sample,r1,r2; a,1/x.fq,v:{job}.fq; b,2/x.fq,",
        "1/x.fq 2/x.fq",
    );
    request.files[1].digest = "f".repeat(16);
    let values = [("MIN", "010"), ("TRIM", "Yes"), ("GENOME", "v:{a}/g.fa")];
    request.values = values
        .map(|(name, value)| (name.into(), value.into()))
        .into();
    let filled = form::fill(&paired(), &request, &Earlier::default()).unwrap();
    let given = Given::new(&paired(), &filled, &BTreeMap::new());
    let mark = StepMark {
        each_sample: true,
        ..StepMark::default()
    };
    let mut job = Default::default();
    given.apply(&mark, &Default::default(), &mut job);
    let sources = Vec::from_iter(job.inputs.iter().map(|input| input.source.as_str()));
    assert_eq!(sources, ["v/{{a}/g.fa", "v/{row._r2_source}"]);

    let earlier = Earlier::read(&paired(), &job, &given.table);
    let values = Vec::from_iter(earlier.request.values.values());
    assert_eq!(values, ["v:{a}/g.fa", "10", "true"]);
    let rows = "sample,r1,r2; a,form-files/0123456789abcdef/x.fq,v:{job}.fq; \
                b,form-files/ffffffffffffffff/x.fq,";
    assert_eq!(earlier.request.table, table(rows));
    let filled = form::fill(&paired(), &earlier.request, &earlier).unwrap();
    let again = Given::new(&paired(), &filled, &BTreeMap::new());
    assert_eq!(again.table, given.table);
}

fn offered(options: &Value) -> Result<AnalysisRequest, String> {
    let mut last = json!({"argv": ["true"]});
    notation::rerun::changes::apply(&mut last, options.clone());
    let steps = json!([{"each_sample": true, "request": {"image": "a:1"}}, {"request": last}]);
    let analysis = json!({"form": paired(), "steps": steps});
    let mut analysis = serde_json::from_value(analysis).unwrap();
    let admitted = offer::admit(&mut analysis);
    admitted.map(|()| analysis).map_err(|error| error.field)
}

#[test]
fn field_that_contradicts_itself_is_refused() {
    for field in [
        json!({"name": "N", "type": "number", "min": 2, "max": 1}),
        json!({"name": "N", "optional": true, "default": "x"}),
    ] {
        let fields = [serde_json::from_value(field).unwrap()];
        assert_eq!(offer::check_fields(&fields).unwrap_err().field, ".N");
    }
}

#[test]
fn analysis_has_no_option_beyond_its_form() {
    for options in [
        json!({"secrets": [{"name": "key"}]}),
        json!({"full_api": true}),
        json!({"mail_user": "author@lab"}),
        json!({"webhook": "hook"}),
        json!({"notify": ["end"]}),
        json!({"run_as_root": true}),
        json!({"ports": [80]}),
        json!({"web_port": 80}),
        json!({"save_image": "x"}),
        json!({"container_reuse": "warm"}),
        json!({"project": "other"}),
        json!({"dependency": "afterok:@0"}),
        json!({"results_of": ["7:out"]}),
        json!({"results_of": ["@1:out"]}),
        json!({"inputs": [{"source": "s3://bucket/key?secret=key"}]}),
        json!({"outputs": [{"path": "x", "destination": "https://elsewhere/x"}]}),
    ] {
        let name = options.as_object().unwrap().keys().next().unwrap();
        assert_eq!(offered(&options), Err(format!("jobs[1].{name}")));
    }
    let analysis = offered(&json!({
        "network": "bridge",
        "results_of": ["@0:out"],
        "init_steps": [{"image": "b:2", "argv": ["true"]}],
        "volumes": [{"name": "genomes", "read_only": true, "sub_path": "yeast"}],
        "inputs": [{"source": "home/keys/a{task}"}],
        "outputs": [{"path": "x", "destination": "nas/out/"}],
        "keep_on": "nas/kept",
    }))
    .unwrap();
    assert!(analysis.steps.iter().all(|step| step.request.no_api));
    assert_eq!(
        analysis.steps[1].request.keep,
        ["report", "report/index.html"]
    );
    let shown = notation::analysis::describe_access(&offer::access(&analysis.steps));
    assert_eq!(
        shown.map(|(_, text)| text),
        [
            "a:1; b:2; none, so it can read and change all your files on its node",
            "reads genomes:yeast; reads home:keys; can change nas:kept; can change nas:out/; \
             all that you can reach on its node",
            "yes, so it can send data elsewhere",
        ]
    );
}

#[test]
fn marks_of_a_sequencer_count_in_any_format() {
    use super::names::is_from_sequencer;
    for file in ["wtF.fastqsanger", "wt_L001.fa", "s_1_sequence.txt.gz"] {
        assert!(is_from_sequencer(file), "{file}");
    }
    assert!(!is_from_sequencer("plate_L1.tif"));
}
