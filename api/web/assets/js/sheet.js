// The options of a sample sheet: its checkboxes become the one parameter that attachments.js sends.

document.addEventListener("change", () => {
  const keep = document.querySelector("#sheet-options [data-key=keep]");
  const checked = [...document.querySelectorAll("#sheet-options [data-rule]:checked")];
  if (keep) keep.value = checked.map(({ dataset }) => dataset.rule).join(",");
}, { capture: true });
