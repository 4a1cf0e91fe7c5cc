// A cluster of `goagent dev`, and a client of its REST API.

import { execFile, spawn } from "node:child_process";
import { once } from "node:events";
import { mkdtempSync, readFileSync, rmSync } from "node:fs";
import { request } from "node:https";
import { tmpdir } from "node:os";
import { promisify } from "node:util";

export const IMAGE = "godocker/busybox:1";

export function program(name) {
  if (!process.env.GODOCKER_BIN_DIR) throw new Error("GODOCKER_BIN_DIR is not set: use make test");
  return `${process.env.GODOCKER_BIN_DIR}/${name}`;
}

export class Cluster {
  /** Starts a cluster with these arguments of `goagent dev`. */
  static async start(...args) {
    const dir = mkdtempSync(`${tmpdir()}/godocker-web-`);
    const runtime = args.includes("--runtime") ? [] : ["--runtime", "docker"];
    const options = ["--dir", dir, ...runtime, "--cpus", "16", "--memory-mib", "16384"];
    const child = spawn(program("goagent"), ["dev", "--bare", ...options, ...args], {
      stdio: ["ignore", "pipe", "pipe"],
    });
    await new Promise((resolve, reject) => {
      let output = "";
      const read = (text) => (output += text).includes("ready;") && resolve();
      child.stdout.on("data", read);
      child.stderr.on("data", read);
      child.on("exit", () => reject(new Error(`goagent dev has ended:\n${output}`)));
    });
    return Object.assign(new Cluster(dir), { child });
  }

  /** Uses the running cluster in `dir`. */
  constructor(dir) {
    this.dir = dir;
    this.info = JSON.parse(readFileSync(`${dir}/cluster.json`, "utf8"));
    this.url = this.info.heads[0].api;
    this.admin = new User(this, "admin", readFileSync(this.info.admin_token_file, "utf8").trim());
  }

  async stop() {
    if (this.child.exitCode === null) {
      this.child.kill("SIGINT");
      await once(this.child, "exit");
    }
    rmSync(this.dir, { recursive: true, force: true });
  }

  /** Creates a user who is logged in. `account` has more fields of `PUT /users/{name}`. */
  async createUser(name, account = {}) {
    const id = 20_000 + Math.floor(Math.random() * 30_000);
    const password = `password of ${name}`;
    // Two tests may draw the same ID.
    const ids = { uid: id, gid: id, shared_uid: true };
    await this.admin.api("PUT", `/users/${name}`, { ...ids, ...account });
    await this.admin.api("PUT", `/users/${name}/password`, { password });
    const { token } = await new User(this).api("POST", "/login", { user: name, password });
    return Object.assign(new User(this, name, token), { password });
  }
}

export class User {
  constructor(cluster, name, token) {
    Object.assign(this, { cluster, name, token });
  }

  /** Calls the REST API. Returns the parsed response, and throws on an error. */
  async api(method, path, body) {
    const headers = this.token ? { authorization: `Bearer ${this.token}` } : {};
    const payload = body === undefined ? "" : JSON.stringify(body);
    if (payload) headers["content-type"] = "application/json";
    headers["content-length"] = Buffer.byteLength(payload);
    const ca = readFileSync(this.cluster.info.ca);
    const sent = request(`${this.cluster.url}/api/v1${path}`, { method, headers, ca });
    const [response] = await once(sent.end(payload), "response");
    const text = Buffer.concat(await response.toArray()).toString();
    if (response.statusCode >= 400) throw new Error(`${method} ${path}: ${text}`);
    return response.headers["content-type"]?.includes("json") ? JSON.parse(text) : text;
  }

  /** Runs `goctl` as this user. Returns its output, and throws if it fails. */
  async goctl(...args) {
    const env = { GOCTL_CONFIG: this.cluster.info.goctl_config, GOCTL_TOKEN: this.token };
    const { stdout } = await promisify(execFile)(program("goctl"), args, { env });
    return stdout.trim();
  }

  /** Submits a shell script with more options of `goctl submit`. Returns the ID of the job. */
  async submit(script, ...options) {
    const resources = options.includes("--cpus") ? [] : ["--cpus", "0.1"];
    const args = ["-q", "--image", IMAGE, ...resources, ...options, "--", "sh", "-c", script];
    return Number(await this.goctl("submit", ...args));
  }
}
