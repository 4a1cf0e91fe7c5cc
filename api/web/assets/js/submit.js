// The page Submit. The server replaces its form, so the listeners are on the document.

function press(form, action) {
  form.querySelector(`button[name=action][value=${action}]`).click();
}

document.addEventListener("change", ({ target }) => {
  if (target.name === "upload" && target.files.length > 0) press(target.form, "open");
});

// The job is checked while the user types, so Enter has nothing to do in most fields.
document.addEventListener("keydown", (event) => {
  if (event.key !== "Enter" || !event.target.matches(".submit input[type=text]")) return;
  event.preventDefault();
  if (event.target.name === "template") press(event.target.form, "save");
});
