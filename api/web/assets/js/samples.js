// The editable table of samples in the form of an analysis. The head arranges and checks it.

/** Rows that are shown. A sheet can have many more, and is then corrected as a file. */
const ROWS_MAX = 300;

const element = (tag, properties) => Object.assign(document.createElement(tag), properties);
const plural = (count) => `${count.toLocaleString("en")} ${count === 1 ? "sample" : "samples"}`;

export class SampleTable {
  /** `causes` says by sample why it has failed. */
  constructor(fields, rows, causes) {
    this.fields = [{ name: "sample", label: "Sample" }, ...fields];
    this.causes = new Map(Object.entries(causes));
    this.set(rows);
  }

  get value() {
    return { columns: this.fields.map(({ name }) => name), rows: this.rows };
  }

  /** What the cells for files say. */
  get fileNames() {
    const isFile = (_, column) => this.fields[column].type === "file";
    return this.rows.flatMap((row) => row.filter(isFile)).map((name) => name.trim());
  }

  set(rows) {
    this.rows = rows;
    this.invalid = new Map();
    this.render();
  }

  addRow() {
    const row = this.fields.map((field) => field.default ?? "");
    this.rows.push(row);
    this.added = row;
    this.render();
    document.querySelector("#samples tr:last-child input").focus();
  }

  /** Marks the cells that these errors of the head begin with, such as `Row 2 (lung), Reads`. */
  markErrors(errors) {
    this.invalid = new Map();
    for (const error of errors) {
      const row = this.rows[error.match(/^Row (\d+)/)?.[1] - 1];
      if (!row) continue;
      const column = this.fields.findIndex(({ name, label }) =>
        [" ", ":"].some((end) => error.includes(`, ${label ?? name}${end}`)));
      this.invalid.set(row, [...this.invalid.get(row) ?? [], Math.max(column, 0)]);
    }
    this.render();
  }

  render() {
    const container = document.getElementById("samples");
    if (!container) return;
    const needsCare = (row) => this.invalid.has(row) || this.causes.has(row[0]);
    const isShown = (row, index) => index < ROWS_MAX || needsCare(row) || row === this.added;
    const shown = this.rows.flatMap((row, index) => (isShown(row, index) ? [[row, index]] : []));
    const lines = shown.map(([row, index]) => this.line(row, index));
    container.querySelector("tbody").replaceChildren(...lines);
    container.hidden = lines.length === 0;
    const first = container.querySelector("[aria-invalid]")?.closest("tr");
    if (first) container.scrollTop = first.offsetTop - container.clientHeight / 2;
    const rest = shown.length < this.rows.length
      ? `; ${shown.length} are shown. To change the others, attach a corrected sheet.`
      : "";
    const count = this.rows.length > 0 ? plural(this.rows.length) + rest : "";
    document.getElementById("sample-count").textContent = count;
  }

  line(row, index) {
    const line = element("tr");
    for (const [column, field] of this.fields.entries()) {
      const label = field.label ?? field.name;
      const control = this.control(field, row[column]);
      control.ariaLabel = `${label} in row ${index + 1}`;
      control.addEventListener("input", () => (row[column] = control.value));
      const cell = line.appendChild(element("td"));
      cell.dataset.label = label;
      cell.append(control);
      const cause = column === 0 && this.causes.get(row[0]);
      if (cause || this.invalid.get(row)?.includes(column)) control.ariaInvalid = "true";
      if (cause) cell.append(element("small", { textContent: cause }));
    }
    const properties = { type: "button", textContent: "Remove" };
    const remove = element("button", { ...properties, ariaLabel: `Remove row ${index + 1}` });
    remove.addEventListener("click", () => {
      this.rows.splice(index, 1);
      this.render();
      document.getElementById("add-row").focus();
    });
    line.appendChild(element("td")).append(remove);
    return line;
  }

  /** A value of a sheet that is none of the choices stays, so that the head refuses it. */
  control(field, value) {
    const choices = field.type === "flag" ? ["true", "false"] : field.choices;
    if (!choices) return element("input", { type: "text", value, spellcheck: false });
    const select = element("select");
    for (const choice of new Set(["", ...choices, value])) select.add(new Option(choice, choice));
    select.value = value;
    return select;
  }
}
