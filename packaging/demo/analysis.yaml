form:
  title: Align reads to the phage lambda
  description: Aligns the paired reads of each sample with bowtie2, merges them, and counts them.
  samples:
    fastq_1: {type: file, label: First reads, pattern: "*.fq *.fastq *.fq.gz *.fastq.gz"}
    fastq_2: {type: file, label: Second reads, pattern: "*.fq *.fastq *.fq.gz *.fastq.gz"}
  report: report/reads.tsv
jobs:
- {name: align, script: align.sh, each_sample: true}
- {name: report, script: report.sh, results_of: ["align:aligned"]}
