study: lambda
jobs:
- {name: align, script: align.sh, each_row: samples.csv, upload: [genome.fa, lanes]}
- {name: merge, script: merge.sh, results_of: ["align:aligned"], keep: [all.bam]}
