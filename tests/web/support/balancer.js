// One address for several heads.

import { once } from "node:events";
import { connect, createServer } from "node:net";

/** A TCP load balancer that uses the first of `heads` until it is removed from the list. */
export async function balance(heads) {
  const server = createServer((client) => {
    const head = connect(new URL(heads[0].api).port, "127.0.0.1");
    for (const [from, to] of [[client, head], [head, client]]) {
      from.on("error", () => {}).on("close", () => to.destroy()).pipe(to);
    }
  });
  await once(server.listen(0, "127.0.0.1").unref(), "listening");
  return `https://127.0.0.1:${server.address().port}`;
}
