//! Many small files on their way to a volume, and in the upload of a kept array.

use std::fs;
use std::path::Path;

use crate::command::{self, start_cluster};
use crate::report::{Report, print_line};

const FILES: usize = 20_000;
const FILE_BYTES: usize = 3_000;
const FOLDERS: usize = 100;
const KEPT_TASKS: usize = 200;

pub(crate) fn measure(report: &mut Report) -> anyhow::Result<()> {
    let cluster = start_cluster(3)?;
    let dir = tempfile::tempdir()?;
    let dir = dir.path();
    let seconds = |line: &str| anyhow::Ok(command::measure(&cluster, dir, line)?.seconds);
    write_files(&dir.join("small"))?;
    seconds(
        "mkdir -m 777 data; chmod 755 .
        $GOCTL admin volume set data --path $PWD/data --mount $PWD/data --rw",
    )?;
    let copy = seconds("cp -r small copy; sync")?;
    print_line(&format!("cp -r and sync of {FILES} files: {copy:.2} s"));
    let own = seconds("$GOCTL cp small data:")?;
    report.add_ratio("small_files_to_volume_to_cp", copy / own);

    let job = |options: &str| {
        seconds(&format!(
            "$GOCTL run -q --mem 2G -v data {options} --wrap \"cp -r $PWD/data/small out\""
        ))
    };
    let plain = job("")?;
    let with_output = job("--output out:data/output")?;
    report.add_ratio("small_files_with_output_to_plain", plain / with_output);
    let with_keep_on = job("--keep out --keep-on data/kept")?;
    report.add_ratio("small_files_with_keep_on_to_plain", plain / with_keep_on);
    seconds("for copy in data/small data/output data/kept/*/out; do diff -r small $copy; done")?;

    let keeping = |upload: &str| {
        seconds(&format!(
            "$GOCTL submit -q --wait --mem 64M --array 1-{KEPT_TASKS} --upload {upload} \
             --wrap 'echo 1 >out'"
        ))?;
        seconds("$GOCTL keep last out")
    };
    let with_few = keeping("small/0")?;
    report.add_ratio(
        "keeping_time_hundredfold_upload",
        keeping("small")? / with_few,
    );
    Ok(())
}

fn write_files(top: &Path) -> anyhow::Result<()> {
    for index in 0..FILES {
        let folder = top.join((index % FOLDERS).to_string());
        fs::create_dir_all(&folder)?;
        fs::write(
            folder.join(index.to_string()),
            format!("{index:FILE_BYTES$}"),
        )?;
    }
    Ok(())
}
