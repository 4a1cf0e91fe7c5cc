//! Sample sheets as people and programs save them. `sheets/write.py` writes the workbooks.

use serde_json::{Value, json};

use crate::cluster::Cluster;
use crate::home::Home;

const BYTES_MAX: usize = 200_000;

/// Files with the same table.
const EQUAL: [&[u8]; 12] = [
    b"Sample ID,depth\n007,1.10\nb,\n",
    b"\xef\xbb\xbfSample ID;depth\r\n007;1.10\r\n;\r\nb;",
    b"Sample ID\tdepth\r007\t1.10\rb\t\r",
    b"sep=:\nSample ID:depth\n007:1.10\nb:\n",
    b"Sample ID | depth\n--- | ---\n007 | 1.10\nb |\n",
    b"Run 5, March;;;\n;;;\n;Sample ID;;depth\n;007;;1.10\n;b;;\n",
    b"# by Ada, today\n#Sample ID,depth\n007,1.10\n# later\nb,\n",
    b"\"Sample\nID\", \"depth\"\n=\"007\", 1.10\nb,\n",
    b",Sample ID,depth\n0,007,1.10\n1,b,\n",
    b"Sample ID,depth\n007,1.10,\nb,,\n",
    b"[Header],\nDate,today\n[Data],\nSample_ID,depth\n007,1.10\nb,\n",
    b"[Header]\n[BCLConvert_Data]\nSample_ID,depth\n007,1.10\nb,\n[Cloud_Data]\na,b,c\n",
];

/// Files, and their tables or the start of their errors.
const OTHERS: [(&[u8], &str); 37] = [
    (
        b"[Data]\nid\na\n[Header]\n[Data]\nid\nb",
        "f: line 5 begins a second section",
    ),
    (
        b",type\nliver,treated\nbrain,mock",
        "ROW_A|type/liver|treated/brain|mock",
    ),
    (
        b"\"\",\"tissue\"\n\"1\",\"liver\"\n\"2\",\"brain\"",
        "tissue/liver/brain",
    ),
    (b"tissue,fq,\na,b,\nc,d,name\ne,f,g", "f: line 3 has `name`"),
    (b"alpha,seed\n-,-\n1,2", "alpha|seed/-|-/1|2"),
    (b"id;x\nM\xfcller;1,5\n", "id|x/Müller|1,5"),
    (b"id,x\r\na,\"b,\r\n\"\"c\"\"\"\r\n", "id|x/a|b,\n\"c\""),
    (b"file\na b.fq\n", "file/a b.fq"),
    (b"By,Ada\n\ntissue,x,y\na,1,2\n", "tissue|x|y/a|1|2"),
    (
        b"id,PATH,path,GO_term,16S,Gr\xf6\xdfe,%\na,,,,,,\n",
        "id|ROW_PATH|path|ROW_GO_term|ROW_16S|Grosse|ROW_G/a||||||",
    ),
    (b"", "f: it has no rows"),
    (b"id,x\n", "f: line 1 is the header, and no row"),
    (b"a,b;c\nd,e;f\n", "f: both `,` and `;`"),
    (
        b"S1,liver\nS2,lung\n",
        "f: line 1 could be the header or a task",
    ),
    (b"liver,a.fq\nlung,b.fq\n", "f: line 1 could be the header"),
    (
        b"By,Ada\nsample,x\na,1\n",
        "f: line 1 and line 2 could both",
    ),
    (b"id,a b,a b\n1,2,3\n", "id|a_b_B|a_b_C/1|2|3"),
    (b"id,id,id_B\n1,2,3\n", "f: line 1 gives columns B and C"),
    (b"1.5,2\n2.5,3\n", "f: line 1 could be the header or a task"),
    (b"<!DOCTYPE html>\n<p>\n", "f: it is a web page"),
    (b"id,x\n\na,\"1\n2\"\n\nb\n", "f: line 6 has 1 value,"),
    (
        b"tissue,site\na,1\nb,c,d\ne,f,g\n",
        "f: line 3 has 3 values",
    ),
    (b"person\nSmith, J\nDoe, K\n", "f: line 1 could be a title"),
    (
        b"gene id\nsp|P1|ALBU\ntr|Q2|INS",
        "f: line 1 could be a title",
    ),
    (b"March,\ntissue,x\na,1", "tissue|x/a|1"),
    (
        b"well,type,\nA1,blank,\nA2,sample,redo\nA3,sample,",
        "f: line 3 has `redo`",
    ),
    (
        b"organ,type,\nliver,a,\n,,\nlung,b,redo\nheart,c,",
        "f: line 4 has `redo`",
    ),
    (
        b"Name,Ada\n,\nsample,r1\na,1",
        "f: line 1 and line 3 could both",
    ),
    (
        b"Run,RNA\n,\ntissue,file\nliver,a.fq",
        "f: line 1 and line 3 could both",
    ),
    (b"id,x\n#1,\n#2,b", "id|x/#1|/#2|b"),
    (b"id,x\na,\"1", "f: line 2 has a quote"),
    (b"id,x\na,\"big\" one\n", "f: line 2 has a quote"),
    (
        b"id,x\n\"a\" ,\"\"\n5\" disk,\"b \"\n",
        "id|x/a|/5\" disk|b",
    ),
    (b"id,,x\na,b,c\n", "f: line 2 has `b` in column B"),
    (b"id,x\na,\"1\nb,2\n", "f: line 2 has a quote"),
    (b"id,x\na,1\nb,2\nTotal,3\n", "f: line 4 is the total"),
    (b"id\n\xef\xf0\xee\xe1\xe0\n", "f: line 2 is not UTF-8"),
];

const WORKBOOKS: [(&str, &str); 11] = [
    (
        "formats",
        "sample|value/a|1/b|/c|007/c|007/c|123456789012345/c|0.3/c|1.10/c|12.5%\
         /c|-1234567.5 ng\
         /c|S012-345/c|TRUE/c|2026-03-01/c|01.03.2026 14:05/c|1-Mar 2:05 PM/c|30:00:00",
    ),
    ("pandas", "Sample_ID|day/007|2026-03-01/b|"),
    ("two", "f: the worksheets `Sheet` and `Sheet Copy`"),
    ("formula", "f: cell B5 of `Sheet` has a formula"),
    ("error", "f: cell B5 of `Sheet` has the error #N/A"),
    ("digits", "sample|value/a|1/b|12345678901234570"),
    ("merged", "f: row 5 has a cell that is merged"),
    ("corner", "f: row 1048576 has `x` in column XFD"),
    ("wide", "f: its content is too large"),
    ("styles", "f: its content is too large"),
    ("bomb", "f: its content is too large"),
];

fn check(file: &[u8], expected: &str) {
    let start = file[..file.len().min(100)].escape_ascii();
    let has = |name: &&str| String::from_utf8_lossy(file).contains(name);
    let options = api_types::files::sheet::SheetOptions {
        expected: ["tissue", "id"].into_iter().find(has).map(Into::into),
        ..Default::default()
    };
    match notation::sheet::read("f", file, BYTES_MAX, &options) {
        Ok(sheet) => {
            let rows = [sheet.columns].into_iter().chain(sheet.rows);
            assert_eq!(
                Vec::from_iter(rows.map(|row| row.join("|"))).join("/"),
                expected,
                "{start}"
            );
        }
        Err(error) => assert!(
            error.message.starts_with(expected) && error.hint.is_some(),
            "{start}: {error:?}, not {expected}"
        ),
    }
}

#[test]
fn form_of_a_file_does_not_change_its_table() {
    let text = "\u{feff}Sample ID\tdepth\r\n007\t1.10\r\nb\t\r\n";
    let utf16 = Vec::from_iter(text.encode_utf16().flat_map(u16::to_le_bytes));
    for file in EQUAL.into_iter().chain([&utf16[..], &utf16[2..]]) {
        check(file, "Sample_ID|depth/007|1.10/b|");
    }
}

#[test]
fn text_is_read_or_refused_with_its_place() {
    for (file, expected) in OTHERS {
        check(file, expected);
    }
    check(
        &b"a,,,,,,,,\n".repeat(BYTES_MAX / 10),
        "f: its content is too large",
    );
}

#[test]
fn workbooks_are_read_as_shown_or_refused() {
    let dir = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/goctl/scripts/sheets");
    for (name, expected) in WORKBOOKS {
        let file = std::fs::read(format!("{dir}/{name}.xlsx")).unwrap();
        check(&file, expected);
        check(&file[..file.len() / 2], "f: it is damaged");
    }
}

#[test]
fn hidden_rows_are_named() {
    let dir = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/goctl/scripts/sheets");
    let home = Home::offline();
    for (name, is_noted) in [("hidden", true), ("saved/hidden", true), ("formats", false)] {
        let output = home.run(&format!(
            "submit --dry-run --each-row '{dir}/{name}.xlsx' -- true"
        ));
        output.success();
        let note = "  rows 5, 7-8 are hidden or filtered out, but are tasks too";
        assert_eq!(output.stderr.contains(note), is_noted, "{output:?}");
        assert!(!output.stderr.contains("could not be found"), "{output:?}");
    }
}

/// Files that may lose a sample or run a header, and the option that their refusal names.
const DOUBTFUL: [(&str, &str); 49] = [
    ("sample,0.5,10\ngreedy,0,1\nbeam,0,5", "--header-row 0"),
    ("sample,a.fq.gz\nblank,b.fq.gz", "--header-row 0"),
    ("#S1,a.fq\nS2,b.fq\nS3,c.fq", "--header-row 2"),
    (
        "baseline,default,default\na,0.1,10\nb,0.2,20",
        "--header-row 0",
    ),
    (
        "main,latest,stable\nold,1.2,1.1\nnew,2.0,1.9",
        "--header-row 0",
    ),
    (
        "tumor,normal\nT1.bam,N1.bam\nT2.bam,N2.bam",
        "--header-row 1",
    ),
    ("Boise,ID\nSalem,OR", "--header-row 0"),
    ("ID,Boise\nOR,Salem", "--header-row 0"),
    ("name\nage\nheight", "--header-row 0"),
    ("model,auto\nbaseline,5", "--header-row 0"),
    ("batch,auto,auto\nonline,1,2", "--header-row 0"),
    ("patient,left\ncontrol,right", "--header-row 0"),
    ("liver,sample\nwater,blank", "--header-row 0"),
    ("run\nwalk\nswim", "--header-row 0"),
    ("control,a\n101,b\n102,c", "--header-row 0"),
    (",5,7\nb,6,8", "--header-row 0"),
    (",liver,left\nb,lung,right", "--header-row 0"),
    (",S1,a.fq\nb2,S2,b.fq", "--header-row 0"),
    ("Mock,NA\nS1,5\nS2,6", "--header-row 0"),
    ("WT,untreated\nKO1,10\nKO2,20", "--header-row 0"),
    ("WT,vehicle\nKO1,drug1\nKO2,drug2", "--header-row 0"),
    (
        "sample,a,b\nx,1,2\nsample,b,a\ny,2,1",
        "--sheet-keep headers",
    ),
    ("wt\nko.1\nko.2", "--header-row 0"),
    ("control\n1001\n1002", "--header-row 0"),
    ("anna,patient\nbert,control", "--header-row 0"),
    ("liver\nlung\nbrain", "--header-row 0"),
    ("liver,left\nlung,right", "--header-row 0"),
    ("s1,10\ns2,20", "--header-row 0"),
    ("control,10\ns2,20", "--header-row 0"),
    ("liver,NA\nlung,2\nbrain,3", "--header-row 0"),
    ("a.bam\nb.cram", "--header-row 0"),
    ("wild_type\nmutant", "--header-row 0"),
    ("SRR1\nERR2\nSRR3", "--header-row 0"),
    ("sample_a\nsample_b", "--header-row 0"),
    ("s1,sample\ns2,blank", "--header-row 0"),
    ("\"#1\",left\nb,right", "--header-row 0"),
    (
        "#made by export, version 2\npatient,fq\nanna,a.fq",
        "--header-row 2",
    ),
    (
        "\"#made by export\",v2\npatient,fq\nanna,a.fq",
        "--header-row 2",
    ),
    (
        "#plate 3,second run\ntissue,site\nliver,left",
        "--header-row 2",
    ),
    ("#id,depth\npatient,depth\nanna,3", "--header-row 2"),
    ("#exported,sample\npatient,fq\nanna,a.fq", "--header-row 2"),
    ("# patient, tissue\nanna,liver\nbert,lung", "--header-row 1"),
    ("sample,n\nA1,1\n#2,2", "--sheet-keep comments"),
    ("sample\nA1\n#2 left", "--sheet-keep numbered-comments"),
    ("sample,n\na,1\nsample,n\nb,2", "--sheet-keep headers"),
    (
        "tissue,dose\na,1\n\u{feff}Tissue,Dose\nb,2",
        "--sheet-keep headers",
    ),
    (
        "tissue,dose\na,1\ndose,tissue\n2,b\nc,3\nd,4",
        "--sheet-keep headers",
    ),
    (
        "#SampleID,x,y\na,1,2\n#SampleID,y,x\nb,2,1",
        "--sheet-keep headers",
    ),
    ("sample,n\na,1\nid,depth\nb,2", "--header-row 1"),
];

/// Files with an evident header, and their number of tasks.
const EVIDENT: [(&str, usize); 16] = [
    ("id,Sepal.Length\n1,5.1", 1),
    ("seed\n1\n2", 2),
    (",colour\n0,red\n1,blue", 2),
    ("lr,epochs\n0.1,10\n0.01,20", 2),
    ("#SampleID,control\ns1,control\ns2,treated", 2),
    (
        "#SampleID,tissue\nanna,liver\n#SampleID,tissue\nbert,lung",
        2,
    ),
    ("sample-id\tsite\n#q2:types\tcategorical\nL1\tgut", 1),
    ("#chrom\tstart\tend\nchr1\t5\t9\nchr2\t1\t4", 2),
    ("#tissue,side\nliver,left\nlung,right", 2),
    ("# by Ada, today\npatient,tissue\nanna,liver", 1),
    ("sample,n\na,1\n#b,2\n# 3,4\n#2026 was dry\nc,3", 2),
    ("Lane,Sample,Index\n1,a,SI-A1", 1),
    ("Run_accession,R1,R2\nSRR1,/a_1.fq.gz,/a_2.fq.gz", 1),
    ("group,replicate,control\nip,1,control\nmock,1,", 2),
    ("patientId,kind\nanna,dna", 1),
    ("type,fq\nsample,a.fq\nblank,b.fq", 2),
];

#[test]
fn doubtful_sheet_is_refused_with_the_option_that_settles_it() {
    for (file, option) in DOUBTFUL {
        let read = notation::sheet::read("f", file.as_bytes(), BYTES_MAX, &Default::default());
        let hint = read.expect_err(file).hint.unwrap();
        assert!(hint.contains(option), "{file}: {hint}");
        let mut options = notation::sheet::SheetOptions::default();
        match option.split_once(' ').unwrap() {
            ("--header-row", number) => options.header_row = number.parse().ok(),
            (_, rule) => options.keep = Some(rule.into()),
        }
        notation::sheet::read("f", file.as_bytes(), BYTES_MAX, &options).expect(file);
    }
}

#[test]
fn sheet_with_an_evident_header_is_read() {
    for (file, count) in EVIDENT {
        let read = notation::sheet::read("f", file.as_bytes(), BYTES_MAX, &Default::default());
        assert_eq!(read.expect(file).rows.len(), count, "{file}");
    }
}

#[test]
fn only_a_declared_column_shows_the_header() {
    let home = Home::offline();
    home.write("s.csv", "ID,Boise\nTX,Austin\n");
    for (script, code) in [
        ("#GO --input nas/{row.ID}.fq\ntrue", 0),
        ("#GO --input nas/{row.ID}/{row.city}.fq\ntrue", 2),
        ("echo $ID $Boise", 2),
        ("# {row.ID}\ntrue", 2),
    ] {
        home.write("job.sh", format!("#GO --each-row s.csv\n{script}\n"));
        home.run("submit --dry-run job.sh").assert_exit(code, &[]);
    }
}

#[test]
fn headers_of_public_sheets_need_no_option() {
    for (file, expected) in [
        (
            "ArrayTaskID\tsumstat\n1\tbmi\n",
            "ArrayTaskID|sumstat/1|bmi",
        ),
        (
            "\"sample-id\",\"site\"\n\"#q2:types\",\"categorical\"\n\"a\",\"gut\"\n",
            "sample_id|site/a|gut",
        ),
        (
            "sample,n\n#REF!,1\nb,2\n",
            "f: line 2 could be a comment or the sample",
        ),
        (
            "#N/A,gut\ns1,skin\ns2,gut\n",
            "f: line 1 could be the header or a task",
        ),
        ("chrom,start,end\nX,1,5\n", "chrom|start|end/X|1|5"),
    ] {
        check(file.as_bytes(), expected);
    }
}

#[test]
fn batch_file_has_the_options_of_its_sheet() {
    let home = Home::offline();
    home.write("s.csv", "liver\nlung\n");
    home.write(
        "b.yaml",
        "jobs: [{argv: [a], header_row: 0, each_row: s.csv}]",
    );
    let batch: Value = home.json("submit --dry-run --batch b.yaml");
    assert_eq!(batch["jobs"][0]["rows"], json!([["liver"], ["lung"]]));
    home.write("b.yaml", "jobs: [{argv: [a], each_row: s.csv}]");
    let refused = home.run("submit --dry-run --batch b.yaml");
    refused.assert_exit(2, &["--header-row 0"]);
}

#[test]
fn only_variables_that_programs_obey_are_renamed() {
    let obeyed = "https_proxy NO_PROXY JAVA_TOOL_OPTIONS R_PROFILE_USER RUBYOPT TAR_OPTIONS \
        GOCTL_SERVER SBATCH_PARTITION SRUN_CPUS_PER_TASK OMPI_MCA_btl MKL_NUM_THREADS PATH";
    let ordinary = "proxy STAR_OPTIONS FASTQ_PATH R_value R1 TF_NAME UV_DOSE PET_SCAN PMI_HOURS \
        GIT_COMMIT PIP NODE RANK options";
    for (names, prefix) in [(obeyed, "ROW_"), (ordinary, "")] {
        for name in names.split(' ') {
            let file = format!("id,{name}\na,b\n");
            check(file.as_bytes(), &format!("id|{prefix}{name}/a|b"));
        }
    }
}

#[test]
fn damaged_text_gives_an_error_or_complete_rows() {
    let mut rows = 0;
    for file in EQUAL {
        for (index, byte) in (0..file.len()).zip(b"\n,\"\xff\0#;".iter().cycle()) {
            let mut file = file.to_vec();
            file[index] = *byte;
            for part in [&file[..], &file[index..]] {
                match notation::sheet::read("f", part, BYTES_MAX, &Default::default()) {
                    Ok(sheet) => {
                        rows += sheet.rows.len();
                        assert!(
                            sheet
                                .rows
                                .iter()
                                .all(|row| row.len() == sheet.columns.len())
                        );
                    }
                    Err(error) => assert!(error.hint.is_some(), "{error:?}"),
                }
            }
        }
    }
    assert!(rows > 100, "{rows}");
}

#[test]
fn sheet_is_described_and_submitted() {
    let cluster = Cluster::new();
    cluster.write("s.csv", "March;\nUID;sample\n1;liver\n;\n2;lung\n");
    let output = cluster.run("submit --each-row s.csv --header-row 2 --wrap $sample");
    output.assert_exit(
        0,
        &[
            "s.csv: 2 rows with $ROW_UID, $sample\n",
            "from `March`",
            "skipped 1 empty row\n",
        ],
    );
    assert_eq!(
        output.body()["rows"],
        json!([["1", "liver"], ["2", "lung"]])
    );
    assert_eq!(cluster.json("show 1_1")["entry"], "lung");
}

#[test]
fn each_kind_of_list_replaces_the_others() {
    let home = Home::offline();
    home.write("s.csv", "sample\na\n");
    home.write("s.txt", "a \nb\n");
    home.write("s.json", "[1]");
    home.write(
        "job.yaml",
        "{entries: [e], columns: [c], rows: [[r]], entries_upload: u}",
    );
    let request =
        |option| -> Value { home.json(&format!("submit --dry-run -f job.yaml {option}")) };
    assert_eq!(
        request("--each-row s.csv"),
        json!({"columns": ["sample"], "rows": [["a"]]})
    );
    assert_eq!(request("--each-line s.txt"), json!({"entries": ["a", "b"]}));
    assert_eq!(request("--from-json s.json"), json!({"entries": ["1"]}));
    let output = home.run("submit --dry-run --each-line s.csv -- true");
    output.assert_exit(2, &["use --each-row"]);
    let output = home.run("submit --dry-run --each-line s.json -- true");
    output.assert_exit(2, &["use --from-json"]);
}

#[test]
fn irregular_table_is_no_list() {
    let home = Home::offline();
    for (file, code) in [
        ("#SampleID\tBarcode\n#a remark\nPC.354\tAGC", 2),
        ("sample fq1 fq2\nA a_1.fq a_2.fq\nB b.fq", 2),
        ("sample 1\nsample 2", 0),
    ] {
        home.write("s.txt", file);
        home.run("submit --dry-run --each-line s.txt -- true")
            .assert_exit(code, &[]);
    }
}

#[test]
fn backslashes_and_line_endings_of_windows_are_named_in_an_upload() {
    let home = Home::offline();
    home.write("data/liver.fa", "ACGT\r\n");
    home.write("conf.sh", "N=5\r\n");
    home.write("s.csv", "sample,regex,file\nliver,\\d+,data\\liver.fa");
    let upload = "--upload data --upload conf.sh";
    let output = home.run(&format!(
        "submit -q --dry-run {upload} --each-row s.csv -- true"
    ));
    output.success();
    let warnings = Vec::from_iter(output.stderr.lines());
    let [script, sheet] = warnings[..] else {
        panic!("{output:?}");
    };
    assert!(
        script.contains("has conf.sh as saved on Windows"),
        "{script}"
    );
    assert!(sheet.ends_with("write data/liver.fa"), "{sheet}");
}

#[test]
fn lanes_must_match_the_rows_that_take_them() {
    let cluster = Cluster::new();
    cluster.write("lanes.csv", "sample,patient\nl1,p1\nl2,P1\nl3,p1\n");
    cluster.write("one.csv", "patient\np1\n");
    cluster.write("both.csv", "patient\np1\nP1\n");
    cluster.submit("--each-row lanes.csv");
    cluster.submit("--each-row lanes.csv --array 0-1");
    for (options, cause) in [
        ("one.csv --results-of '1_{row.patient}:out'", "for `P1`"),
        ("both.csv --results-of '2_{row.patient}:out'", "for `p1`"),
    ] {
        let refused = cluster.run(&format!("submit --each-row {options} -- true"));
        refused.assert_exit(2, &[cause, "--allow-missing-results"]);
        cluster.submit(&format!("--each-row {options} --allow-missing-results"));
    }
    let own = "--each-row one.csv --header-row 1 --results-of '1_{task}:out'";
    let unmatched = cluster.run(&format!("submit {own} -- true"));
    unmatched.assert_exit(2, &["match `p1`"]);
    cluster.submit("--each-row both.csv --results-of '1_{row.patient}:out'");
    cluster.submit("--each-row both.csv --array 1 --results-of '2_{row.patient}:out'");
}
