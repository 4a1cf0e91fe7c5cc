#!/bin/sh
#GO --tag lambda
#GO --image godocker/bowtie2:1 --pull never --cpu 0.75 --mem 512M --time 10m
# Merges the aligned lanes and prints statistics: `flagstat` counts reads, `coverage` prints one
# line per reference sequence.
set -eu
samtools merge -f -o all.bam aligned/*/reads.bam
samtools index all.bam
samtools flagstat -O tsv all.bam
samtools coverage all.bam
