// The usage charts of a job: the series that its node has stored, and the samples since then.

import { duration, size } from "./format.js";
import { on } from "./stream.js";

/** Live samples that are stored, at one per second. */
const SAMPLES_MAX = 600;
/** Height of a chart in pixels. */
const HEIGHT = 160;
/** The height of the scale, relative to the highest value or the limit. */
const HEADROOM = 1.1;

const round = (value) => String(Number(value.toFixed(2)));

const elapsed = (seconds) => duration(seconds).replace(/ 0.$/, "");

const BINARY_STEPS = Array.from({ length: 50 }, (_, power) => 2 ** power);
const TIME_STEPS = [1, 2, 5, 10, 30, 60, 120, 300, 600, 1800].concat(
  [1, 2, 6, 12, 24, 48, 168, 720].map((hours) => hours * 3600),
);

/** How the values of each unit are written, the steps of its axis, and its smallest scale. */
const UNITS = {
  cores: { format: round, top: 0 },
  count: { format: round, steps: BINARY_STEPS, top: 1 },
  percent: { format: (value) => `${Math.round(value)}%`, top: 0 },
  bytes: { format: size, steps: BINARY_STEPS, top: 1024 },
  rate: { format: (value) => `${size(value)}/s`, steps: BINARY_STEPS, top: 1024 },
};

const container = document.getElementById("charts");
const plots = new Map();
let stored = null;
let recent = [];

function element(tag, className, parent, text = "") {
  const properties = { className, textContent: text };
  return parent.appendChild(Object.assign(document.createElement(tag), properties));
}

function createPlot({ title, unit, names, limit }) {
  const { format, steps, top } = UNITS[unit];
  const figure = element("figure", "card usage-chart", container);
  const caption = element("figcaption", "row spread", figure);
  element("strong", "", caption, title);
  const legend = element("span", "row", caption);
  const labels = names.map(() => element("span", "series", legend));
  if (limit) element("span", "limit", legend, `limit ${format(limit)}`);
  const time = element("span", "muted", legend);
  const area = element("div", "", figure);
  Object.assign(area, { role: "img", ariaLabel: `${title} over time` });

  // A canvas needs the colours that the style sheet has chosen for the theme.
  const color = (node, property = "color") => () => getComputedStyle(node)[property];
  const lines = { stroke: color(figure, "borderTopColor"), width: 1 };
  const axis = { stroke: color(time), grid: lines, ticks: { show: false } };
  const showValues = ({ cursor, data }) => {
    const index = cursor.idx ?? data[0].length - 1;
    time.textContent = `at ${elapsed(data[0][index])}`;
    labels.forEach((label, position) => {
      const name = names.length > 1 ? `${names[position]} ` : "";
      label.textContent = name + format(data[position + 1][index] ?? 0);
    });
  };
  const options = {
    width: 0,
    height: HEIGHT,
    legend: { show: false },
    cursor: { y: false, sync: { key: "usage" }, drag: { x: false } },
    scales: {
      x: { time: false, range: (_, __, end) => [0, end] },
      y: { range: (_, __, highest) => [0, Math.max(highest ?? 0, top) * HEADROOM] },
    },
    axes: [
      { ...axis, size: 24, space: 70, incrs: TIME_STEPS, values: (_, ticks) => ticks.map(elapsed) },
      { ...axis, size: 56, ...(steps && { incrs: steps }), values: (_, all) => all.map(format) },
    ],
    series: [
      {},
      ...labels.map((label) => ({ stroke: color(label, "borderTopColor"), width: 2 })),
      ...(limit ? [{ stroke: color(time), dash: [5, 4], points: { show: false } }] : []),
    ],
    hooks: { setCursor: [showValues], setData: [showValues] },
  };
  return { area, options };
}

function draw() {
  const end = stored.samples.at(-1)?.time ?? 0;
  const samples = [...stored.samples, ...recent.filter(({ time }) => time > end)];
  for (const chart of stored.charts) {
    if (!samples.some((sample) => chart.names[0] in sample)) continue;
    const data = ["time", ...chart.names].map((name) => samples.map((it) => it[name] ?? null));
    if (chart.limit) data.push(samples.map(() => chart.limit));
    if (plots.has(chart.title)) {
      plots.get(chart.title).setData(data);
      continue;
    }
    const { area, options } = createPlot(chart);
    plots.set(chart.title, new uPlot({ ...options, width: area.clientWidth }, data, area));
  }
  resize();
}

function resize() {
  for (const plot of plots.values()) {
    const width = plot.root.parentElement.clientWidth;
    if (width !== plot.width) plot.setSize({ width, height: HEIGHT });
  }
}

function load() {
  const next = JSON.parse(document.getElementById("usage-data").dataset.usage);
  if (next.attempt !== stored?.attempt) {
    plots.forEach((plot) => plot.destroy());
    plots.clear();
    container.replaceChildren();
    recent = [];
  }
  stored = next;
  draw();
}

on("sample", (data) => {
  const { attempt, sample } = JSON.parse(data);
  // A new stream repeats the latest sample.
  if (attempt !== stored.attempt || sample.time <= recent.at(-1)?.time) return;
  recent = [...recent.slice(1 - SAMPLES_MAX), sample];
  draw();
});
document.addEventListener("updated", load);
new ResizeObserver(() => requestAnimationFrame(resize)).observe(container);
matchMedia("(prefers-color-scheme: dark)").addEventListener("change", () =>
  plots.forEach((plot) => plot.redraw(false)),
);
load();
