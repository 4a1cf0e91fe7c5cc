# Prints a table of the job results: one line per lane, and one for the merged file.
#
#   awk -f table.awk FILE…     FILE: output of one job, named ORDER,LABEL,JOB,NODE
#
# `depth` is the mean number of reads per base of the genome, `breadth` the percentage of its bases
# that at least one read covers. All figures come from samtools.

BEGIN {
    FS = "\t"
    print "lane   job  node      reads  aligned      %  proper %  depth  breadth %"
}

FNR == 1 && NR > 1 { print_line() }
FNR == 1 { start(FILENAME) }

# samtools flagstat -O tsv
$3 == "primary"                   { reads = $1 }
$3 == "primary mapped"            { aligned = $1 }
$3 == "primary mapped %"          { percent = $1 }
$3 == "properly paired %"         { proper = $1 }

# samtools coverage: name, first, last, reads, covered bases, %, mean depth, and qualities
NF == 9 && $1 !~ /^#/ {
    size = $3 - $2 + 1
    genome += size; covered += $5; bases += $7 * size
}

END { print_line() }

function start(file,    parts) {
    sub(/.*\//, "", file)
    split(file, parts, ",")
    label = parts[2]; job = parts[3]; node = parts[4]
    reads = aligned = percent = proper = "?"
    genome = covered = bases = 0
}

function print_line() {
    printf "%-6s %4s  %-8s %6s  %7s  %5s  %8s  %5s  %9s\n", label, job, node, reads, aligned,
        strip_percent(percent), strip_percent(proper),
        per_base(bases, 1, "%.1f"), per_base(covered, 100, "%.2f")
}

function strip_percent(text) {
    sub(/%$/, "", text)
    return text
}

# An average per base of the genome, or "?" if the job printed no coverage.
function per_base(sum, times, format) {
    return genome ? sprintf(format, sum * times / genome) : "?"
}
