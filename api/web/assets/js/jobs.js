// The selection in the list of jobs: a box for the whole page, and buttons only if jobs are chosen.

const form = document.getElementById("bulk");
const page = document.getElementById("select-page");
const boxes = () => [...form.querySelectorAll("input[name=id]")];

function refresh() {
  const [count, checked] = [boxes().length, boxes().filter((box) => box.checked).length];
  page.checked = count > 0 && checked === count;
  page.indeterminate = checked > 0 && checked < count;
  for (const button of form.querySelectorAll("button")) {
    button.disabled = checked === 0 && !form.elements.all.checked;
  }
}

// A page of groups has no form.
if (form) {
  form.addEventListener("change", ({ target }) => {
    const all = form.elements.all;
    if (target === page || target === all) {
      for (const box of boxes()) box.checked = target.checked;
    }
    // A user who leaves out a job does not mean all of them.
    if (target !== all) all.checked = false;
    refresh();
  });
  document.addEventListener("updated", refresh);
  addEventListener("pageshow", refresh);
}
