// Shows the progress of an upload.

/** Sends a request like `fetch`, which cannot report how much of the body it has sent. */
function send(url, { method, headers, body }, progress) {
  const request = new XMLHttpRequest();
  request.open(method, url);
  for (const [name, value] of Object.entries(headers)) request.setRequestHeader(name, value);
  request.upload.addEventListener("progress", ({ loaded, total }) => {
    progress.hidden = false;
    progress.value = loaded / total;
  });
  const { promise, resolve, reject } = Promise.withResolvers();
  request.addEventListener("loadend", () => {
    progress.hidden = true;
    if (request.status === 0) return reject(new Error("the head did not respond"));
    const lines = request.getAllResponseHeaders().trim().split("\r\n");
    const headers = lines.map((line) => line.match(/^([^:]+): ?(.*)/).slice(1));
    resolve(new Response(request.responseText, { status: request.status, headers }));
  });
  request.send(body);
  return promise;
}

document.addEventListener("htmx:before:request", ({ target, detail }) => {
  const progress = target.querySelector("progress[aria-label=Upload]");
  if (progress) detail.ctx.fetch = (url, request) => send(url, request, progress);
});
