"""A hub that starts notebook servers as jobs. The test talks to hub and server directly."""

import os

import batchspawner  # noqa: F401 - registers the handler to which servers report their port
from jupyterhub.proxy import Proxy


class NoProxy(Proxy):
    should_start = False

    async def add_route(self, routespec, target, data):
        print("route", routespec, target, flush=True)

    async def delete_route(self, routespec):
        pass

    async def get_all_routes(self):
        return {}


c = get_config()  # noqa: F821
c.JupyterHub.spawner_class = "batchspawner.SlurmSpawner"
c.SlurmSpawner.exec_prefix = ""
c.SlurmSpawner.req_memory = "1G"
c.SlurmSpawner.req_runtime = "00:20:00"
c.Spawner.env_keep = ["PATH", "GOCTL_SERVER", "GOCTL_TOKEN", "GOCTL_CA_FILE"]
c.Spawner.start_timeout = c.Spawner.http_timeout = 300
c.Spawner.poll_interval = 1
# The nodes of the test cluster have no names in DNS.
c.SlurmSpawner.state_exechost_exp = "127.0.0.1"

c.JupyterHub.proxy_class = NoProxy
c.JupyterHub.authenticator_class = "null"
c.JupyterHub.hub_bind_url = os.environ["HUB_URL"]
c.JupyterHub.api_tokens = {os.environ["HUB_TOKEN"]: os.environ["USER"]}
c.Authenticator.allowed_users = {os.environ["USER"]}
