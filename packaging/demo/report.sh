#!/bin/sh
#GO --image godocker/bowtie2:1 --pull never --cpu 0.75 --mem 512M --time 10m
# The last step of the analysis: merges the samples, and writes a table of their reads.
set -eu
mkdir report
samtools merge -f -o report/all.bam aligned/*/reads.bam

# Prints the row with the name $1 for the file $2, without secondary and supplementary alignments.
print_row() {
    printf '%s\t%s\t%s\n' "$1" "$(samtools view -c -F 0x900 "$2")" \
        "$(samtools view -c -F 0x904 "$2")"
}

{
    printf 'sample\treads\taligned\n'
    for folder in aligned/*; do
        print_row "${folder#aligned/*_}" "$folder/reads.bam"
    done
    print_row all report/all.bam
} >report/reads.tsv
