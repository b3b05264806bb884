"""Runs Prometheus with the rules in `deploy`, on a faster clock."""
import json
import pathlib
import re
import subprocess
import urllib.parse
import urllib.request

from cluster import PORT, Failed, until

DEPLOY = pathlib.Path(__file__).resolve().parents[2] / "deploy"
RULES = (DEPLOY / "prometheus-rules.yaml").read_text()
ADDRESS = f"127.0.0.1:{PORT + 60}"


def hasten(text):
    """Shortens the delays and ranges in rules or queries: a minute becomes 5 s, and anything longer 15 s."""
    return re.sub(r"(for: |\[)(\d+[mh])", lambda found: found[1] + ("5s" if found[2] == "1m" else "15s"), text)


class Prometheus:
    def __init__(self, folder):
        self.folder, self.process = pathlib.Path(folder), None

    def start(self):
        (self.folder / "rules.yaml").write_text(hasten(RULES))
        (self.folder / "prometheus.yaml").write_text(json.dumps({
            "global": {"scrape_interval": "1s", "evaluation_interval": "1s"},
            "rule_files": ["rules.yaml"],
            "scrape_configs": [{"job_name": "kvnode", "file_sd_configs": [{"files": ["targets.json"]}]}],
        }))
        options = ["--config.file=prometheus.yaml", f"--web.listen-address={ADDRESS}", "--storage.tsdb.path=series"]
        self.process = subprocess.Popen(["prometheus", "--log.level=error", *options], cwd=self.folder)
        until("Prometheus to scrape the nodes", lambda: self.query("kvnode_ready"))

    def stop(self):
        if self.process:
            self.process.kill()
            self.process.wait()

    def scrape(self, nodes):
        draft = self.folder / "targets.draft"
        draft.write_text(json.dumps([{"targets": [node.settings["http"] for node in nodes]}]))
        draft.rename(self.folder / "targets.json")

    def get(self, path):
        opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))
        try:
            with opener.open(f"http://{ADDRESS}/api/v1/{path}", timeout=30) as response:
                return json.load(response)["data"]
        except OSError as error:
            raise Failed(f"{urllib.parse.unquote(path)}: {error}") from error

    def query(self, expression):
        series = self.get(f"query?query={urllib.parse.quote(expression)}")["result"]
        return [float(each["value"][1]) for each in series]

    def firing(self):
        """Returns the names of the alerts that are firing, without their common prefix."""
        rules = [rule for group in self.get("rules")["groups"] for rule in group["rules"]]
        for rule in rules:
            # Some mistakes, such as duplicate series, show only when a rule has results.
            assert rule["health"] != "err", rule
        names = {rule["name"].removeprefix("Kvnode") for rule in rules if rule["state"] == "firing"}
        # This one depends on how full the machine's own disk is.
        return names - {"DiskFilling"}
