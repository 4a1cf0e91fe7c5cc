# Draws the GC content of the sequences of a sample, each of which is on one line.
lines <- readLines(Sys.getenv("fasta", "data/liver.fa"))
sequences <- lines[!startsWith(lines, ">")]
percents <- 100 * nchar(gsub("[^GC]", "", sequences)) / nchar(sequences)
dir.create("plots", showWarnings = FALSE)
pdf("plots/gc.pdf")
hist(percents, main = "GC content", xlab = "%")
cat(length(sequences), "sequences\n")
