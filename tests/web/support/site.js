// A cluster as an institute runs it: one name for its heads, a certificate, a domain for apps, and
// single sign-on. Apps and the web UI are one site for browsers, which is the harder case.

import { execFileSync, spawn } from "node:child_process";
import { once } from "node:events";
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import * as http from "node:http";
import * as https from "node:https";
import { tmpdir } from "node:os";
import { test as base, expect } from "@playwright/test";
import { balance } from "./balancer.js";
import { Cluster, User, program } from "./cluster.js";
import { OpenIdProvider } from "./provider.js";

export const DOMAIN = "apps.lab.localhost";
export const PYTHON = "godocker/python:3";

export const test = base.extend({
  heads: [1, { scope: "worker", option: true }],
  site: [
    async ({ heads }, use) => {
      const site = new Site();
      try {
        await site.start(heads);
        await use(site);
      } finally {
        await site.stop();
      }
    },
    { scope: "worker" },
  ],
  baseURL: ({ site }, use) => use(site.url),
});

class Site {
  dir = mkdtempSync(`${tmpdir()}/godocker-site-`);
  children = [];

  async start(heads) {
    this.createCertificate();
    const files = `[{ chain = "${this.dir}/site.crt", key = "${this.dir}/site.key" }]`;
    process.env.GODOCKER_NODE__SITE_CERTIFICATES = files;
    this.cluster = await Cluster.start("--heads", heads);
    delete process.env.GODOCKER_NODE__SITE_CERTIFICATES;
    this.heads = [...this.cluster.info.heads];
    this.url = (await balance(this.heads)).replace("127.0.0.1", "hpc.lab.localhost");
    await this.admin("policy", "set", "--url", this.url, "--app-domain", DOMAIN);
    this.provider = await OpenIdProvider.start(this.dir, `${this.url}/login/sso/campus/callback`);
    await this.configureSignOn({});
  }

  async stop() {
    for (const child of this.children) child.kill("SIGKILL");
    this.provider?.stop();
    await this.cluster?.stop();
    rmSync(this.dir, { recursive: true });
  }

  createCertificate() {
    const request = (name, more) => {
      const line = `req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=${name}
        -keyout ${name}.key -out ${name}.crt ${more}`;
      execFileSync("openssl", line.trim().split(/\s+/), { cwd: this.dir, stdio: "pipe" });
    };
    request("ca", "");
    request("site", `-CA ca.crt -CAkey ca.key -addext basicConstraints=CA:FALSE
      -addext subjectAltName=DNS:hpc.lab.localhost,DNS:*.${DOMAIN},IP:127.0.0.1`);
  }

  admin(...args) {
    return this.cluster.admin.goctl("admin", ...args);
  }

  configureSignOn(changes) {
    const { issuer, secret } = this.provider;
    const settings = { kind: "oidc", issuer, client_id: "godocker", ca_file: `${this.dir}/ca.crt` };
    const body = { settings: { ...settings, ...changes }, secret };
    return this.cluster.admin.api("PUT", "/identity-providers/campus", body);
  }

  /** Starts OpenLDAP with one account, as the identity provider `ldap`. */
  async addDirectory(name, password) {
    const { dir } = this;
    const write = (file, text) => writeFileSync(`${dir}/${file}`, text.replace(/^ +/gm, ""));
    write("slapd.conf", `include /etc/ldap/schema/core.schema
      include /etc/ldap/schema/cosine.schema
      include /etc/ldap/schema/nis.schema
      TLSCertificateFile ${dir}/site.crt
      TLSCertificateKeyFile ${dir}/site.key
      database ldif
      suffix o=lab
      directory ${dir}`);
    write("entries", `dn: o=lab
      objectClass: organization

      dn: uid=${name},o=lab
      objectClass: account
      objectClass: posixAccount
      cn: ${name}
      uidNumber: 25001
      gidNumber: 25000
      homeDirectory: /home/${name}
      userPassword: ${password}

      dn: cn=team,o=lab
      objectClass: posixGroup
      gidNumber: 25002
      memberUid: ${name}\n`);
    const config = ["-f", `${dir}/slapd.conf`];
    const server = "ldaps://127.0.0.1:6360";
    execFileSync("slapadd", [...config, "-l", `${dir}/entries`]);
    this.children.push(spawn("slapd", [...config, "-d", "0", "-h", server], { stdio: "ignore" }));
    const settings = { kind: "ldap", servers: [server], ca_file: `${dir}/ca.crt`, base: "o=lab" };
    settings.groups = { base: "o=lab", filter: "(memberUid={login})" };
    await this.cluster.admin.api("PUT", "/identity-providers/ldap", { settings });
    await expect(() => this.admin("idp", "test", "ldap", name)).toPass({ timeout: 30_000 });
  }

  /** The user as whom the browser is logged in. */
  async userOf(page) {
    const cookies = await page.context().cookies(this.url);
    return new User(this.cluster, "", cookies.find(({ name }) => name === "__Host-session").value);
  }

  /** The origin of the app in a job. */
  origin(job) {
    return this.url.replace("hpc.lab.localhost", `job-${job}.${DOMAIN}`);
  }

  /** Requests a URL without a browser, and verifies the certificate of the site. */
  async fetch(address, { body, headers, ...options } = {}) {
    const url = new URL(address);
    const sent = (url.protocol === "http:" ? http : https).request(url, {
      ...options,
      hostname: "127.0.0.1",
      headers: { host: url.host, ...headers },
      ca: readFileSync(`${this.dir}/ca.crt`),
      agent: false,
    });
    const [response] = await once(sent.end(body), "response");
    const text = Buffer.concat(await response.toArray()).toString();
    return { status: response.statusCode, headers: response.headers, text };
  }

  /** Starts `goctl`. The result has `printed(pattern)`, which waits for the match. */
  goctl(env, ...args) {
    const child = spawn(program("goctl"), args, { env, stdio: ["ignore", "pipe", "pipe"] });
    this.children.push(child);
    let output = "";
    for (const stream of [child.stdout, child.stderr]) stream.on("data", (text) => (output += text));
    const printed = async (pattern) => {
      await expect.poll(() => output).toMatch(pattern);
      return output.match(pattern)[0];
    };
    return Object.assign(child, { printed });
  }
}
