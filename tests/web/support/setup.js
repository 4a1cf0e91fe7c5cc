// Starts the cluster that all tests share.

import { Cluster } from "./cluster.js";

export default async function setup() {
  const cluster = await Cluster.start("--workers", "2");
  process.env.WEB_CLUSTER_DIR = cluster.dir;
  return () => cluster.stop();
}
