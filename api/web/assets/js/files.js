// Shows the progress of an upload.

document.addEventListener("htmx:xhr:progress", ({ target, detail }) => {
  const progress = target.querySelector("progress");
  if (!progress || !detail.lengthComputable) return;
  progress.hidden = false;
  progress.value = detail.loaded / detail.total;
});

document.addEventListener("htmx:afterRequest", ({ target }) => {
  target.querySelector("progress")?.setAttribute("hidden", "");
});
