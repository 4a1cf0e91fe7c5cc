// The page Submit. The server replaces its form, so the listeners are on the document.

function press(form, action) {
  form.querySelector(`button[name=action][value=${action}]`).click();
}

function openChosen(input) {
  if (input?.name === "upload" && input.files.length > 0) press(input.form, "open");
}

document.addEventListener("change", ({ target }) => openChosen(target));
// This input also works without scripts, so a file may have been chosen before they loaded.
addEventListener("load", () => openChosen(document.querySelector("input[name=upload]")));

// The job is checked while the user types, so Enter has nothing to do in most fields.
document.addEventListener("keydown", (event) => {
  if (event.key !== "Enter" || !event.target.matches(".submit input[type=text]")) return;
  event.preventDefault();
  if (event.target.name === "template") press(event.target.form, "save");
});

document.addEventListener("htmx:config:request", ({ target, detail }) => {
  if (target.id === "verdict") detail.ctx.request.body.delete("upload");
});

// An error that begins with the label of a field is repeated at that field.
document.addEventListener("htmx:after:settle", () => {
  const message = document.querySelector("#verdict .alert.bad p")?.textContent ?? "";
  for (const old of document.querySelectorAll(".field-error")) old.remove();
  for (const label of document.querySelectorAll(".submit .field > label")) {
    const prefix = `${label.firstChild.textContent}: `;
    label.control.ariaInvalid = message.startsWith(prefix) ? "true" : null;
    if (!label.control.ariaInvalid) continue;
    const note = { className: "field-error", textContent: message.slice(prefix.length) };
    label.after(Object.assign(document.createElement("small"), note));
    for (const section of document.querySelectorAll(".submit details")) {
      if (section.contains(label)) section.open = true;
    }
  }
});

// The values in the heading of a section would be outdated after a change in it.
document.addEventListener("input", ({ target }) => {
  for (const values of document.querySelectorAll(".submit summary > .values")) {
    if (values.closest("details").contains(target)) values.remove();
  }
});
