// Sizes and durations, as the head writes them.

export function size(bytes) {
  const power = Math.min(4, Math.floor(Math.log2(Math.max(1, bytes)) / 10));
  return `${Number((bytes / 1024 ** power).toFixed(1))}${["", "K", "M", "G", "T"][power]}`;
}

/** The same as `duration` in src/ui.rs. */
export function duration(seconds) {
  const count = (length) => Math.floor(seconds / length);
  if (seconds < 60) return `${count(1)}s`;
  if (seconds < 3600) return `${count(60)}m ${count(1) % 60}s`;
  if (seconds < 86400) return `${count(3600)}h ${count(60) % 60}m`;
  return `${count(86400)}d ${count(3600) % 24}h`;
}
