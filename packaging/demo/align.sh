#!/bin/sh
#GO --tag lambda
#GO --image godocker/bowtie2:1 --pull never --cpu 0.25 --mem 256M --time 10m
# Aligns the paired reads of one row of the sample sheet, and writes them with their statistics.
set -eu
: "${sample:?}" "${fastq_1:?}" "${fastq_2:?}"
echo "started $sample"
mkdir -p aligned
bowtie2-build --quiet genome.fa /tmp/genome
# Short seeds with one mismatch find more reads, but take twice as long.
bowtie2 --very-sensitive -N 1 -L 16 --threads 1 --rg-id "$sample" --rg SM:lambda \
    --trim3 "${trim:-0}" -x /tmp/genome -1 "$fastq_1" -2 "$fastq_2" -S /tmp/reads.sam
samtools sort -o aligned/reads.bam /tmp/reads.sam
{
    samtools flagstat -O tsv aligned/reads.bam
    samtools coverage aligned/reads.bam
} >aligned/statistics.tsv
