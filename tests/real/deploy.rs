//! Checks that the files in `deploy` use only settings, options, ports, paths and metrics that exist.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::Path;

use regex::Regex;
use saphyr::{LoadableYamlNode, Yaml};

use crate::admin::{get, served};
use crate::kit::{Scratch, eventually, free_ports, kvnode};

fn deploy(name: &str) -> String {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("deploy").join(name);
    fs::read_to_string(path).expect("the file exists")
}

fn text<'a>(yaml: &'a Yaml) -> &'a str {
    yaml.as_str().unwrap_or_else(|| panic!("{yaml:?} is not a string"))
}

fn list<'a>(yaml: &'a Yaml<'a>) -> &'a [Yaml<'a>] {
    yaml.as_vec().unwrap_or_else(|| panic!("{yaml:?} is not a list"))
}

/// Asserts that the given environment variables alone form a valid node configuration with no unknown settings.
fn check(variables: &BTreeMap<String, String>) {
    let output = kvnode(&["config", "check"]).env_clear().envs(variables).output().expect("kvnode starts");
    let error = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.success() && error.is_empty(), "{error}");
}

#[test]
fn the_pods_have_a_valid_configuration_and_respond_to_probes() {
    let manifest = deploy("kubernetes.yaml");
    let documents = Yaml::load_from_str(&manifest).expect("valid YAML");
    let set = documents.iter().find(|document| document["kind"].as_str() == Some("StatefulSet"));
    let container =
        &set.expect("the manifest has a StatefulSet")["spec"]["template"]["spec"]["containers"][0];
    for pod in ["kvnode-0", "kvnode-4"] {
        let variables = list(&container["env"]).iter().map(|variable| {
            let value = match variable.as_mapping_get("value") {
                Some(value) => text(value).replace("$(POD)", pod).replace("$(NAMESPACE)", &"n".repeat(63)),
                None if variable["name"].as_str() == Some("POD") => pod.to_owned(),
                None => "5e".repeat(32),
            };
            (text(&variable["name"]).to_owned(), value)
        });
        let variables: BTreeMap<String, String> = variables.collect();
        check(&variables);
        assert_eq!(variables["KVNODE_FOUNDERS"], "3", "a pod that lost its volume must not found a cluster");
        for (port, variable) in list(&container["ports"]).iter().zip(["CLIENT", "PEER", "HTTP"]) {
            let port = port["containerPort"].as_integer().expect("a number");
            assert!(variables[&format!("KVNODE_{variable}")].ends_with(&format!(":{port}")), "{variable}");
        }
    }

    let scratch = Scratch::new();
    let ports = free_ports(3);
    let (mut node, http) = served(&scratch, "n", &ports, &ports[1..2], "");
    node.start();
    node.await_members(1);
    for probe in ["startupProbe", "livenessProbe", "readinessProbe"] {
        let path = text(&container[probe]["httpGet"]["path"]);
        eventually(path, || (get(http, path, "").0 == 200).then_some(()));
    }
}

#[test]
fn all_pods_have_the_settings_that_the_restricted_security_level_requires() {
    for name in ["kubernetes.yaml", "shrink.yaml", "sweep/kubernetes.yaml"] {
        let manifest = deploy(name);
        let documents = Yaml::load_from_str(&manifest).expect("valid YAML");
        let workload = documents.last().expect("a workload");
        let workload = workload["spec"].as_mapping_get("jobTemplate").unwrap_or(workload);
        let pod = &workload["spec"]["template"]["spec"];
        let security = &pod["securityContext"];
        assert_eq!(security["runAsNonRoot"].as_bool(), Some(true), "{name}");
        assert!(security["runAsUser"].as_integer() > Some(0), "{name}");
        assert_eq!(text(&security["seccompProfile"]["type"]), "RuntimeDefault", "{name}");
        for container in list(&pod["containers"]) {
            let security = &container["securityContext"];
            assert_eq!(security["allowPrivilegeEscalation"].as_bool(), Some(false), "{name}");
            assert_eq!(text(&security["capabilities"]["drop"][0]), "ALL", "{name}");
        }
    }
}

#[test]
fn the_docker_image_and_the_systemd_unit_start_a_node() {
    let image = deploy("Dockerfile");
    // Any other variable would override a configuration file that the user mounts.
    let variables: Vec<&str> = image.lines().filter_map(|line| line.strip_prefix("ENV ")).collect();
    assert_eq!(variables, ["KVNODE_CONFIG=/etc/kvnode/node.toml"]);
    assert!(image.contains("\nCOPY deploy/image.toml /etc/kvnode/node.toml\n"));
    let defaults = Path::new(env!("CARGO_MANIFEST_DIR")).join("deploy/image.toml");
    for (password, is_valid) in [(Some(("KVNODE_PASSWORD", "secret")), true), (None, false)] {
        let output = kvnode(&["config", "check"]).env("KVNODE_CONFIG", &defaults).envs(password).output();
        let output = output.expect("kvnode starts");
        assert_eq!(output.status.success(), is_valid, "{output:?}");
    }
    assert!(image.contains("ENTRYPOINT [\"kvnode\"]\nCMD [\"serve\"]\n"));

    let unit = deploy("kvnode.service");
    let line = unit.lines().find_map(|line| line.strip_prefix("ExecStart=")).expect("a command");
    let words: Vec<&str> = line.split(' ').collect();
    assert_eq!(words[..2], ["/usr/local/bin/kvnode", "serve"]);
    // `kvnode config check` accepts the same configuration arguments as `kvnode serve`.
    let scratch = Scratch::new();
    let config = scratch.0.join("node.toml");
    let example = deploy("node.toml").replace("file:/etc/kvnode/secret", &"5e".repeat(32));
    fs::write(&config, example.replace("file:/etc/kvnode/password", "secret")).expect("a file");
    let path = config.to_str().expect("valid UTF-8");
    let words = words[2..].iter().map(|word| if *word == "/etc/kvnode/node.toml" { path } else { word });
    let output = kvnode(&["config", "check"]).args(words).output().expect("kvnode starts");
    assert!(output.status.success(), "{output:?}");
    assert!(example.contains("data = \"/var/lib/kvnode\"") && unit.contains("\nStateDirectory=kvnode\n"));
}

#[test]
fn alerts_and_the_dashboard_use_only_metrics_and_labels_that_exist() {
    let scratch = Scratch::new();
    let ports = free_ports(3);
    let (mut node, http) = served(&scratch, "n", &ports, &ports[1..2], "");
    node.start();
    node.await_members(1);
    let metrics = get(http, "/metrics", "").1;
    let known: BTreeSet<&str> = metrics.lines().filter_map(|line| line.split(['{', ' ']).next()).collect();

    let (rules, board) = (deploy("prometheus-rules.yaml"), deploy("grafana.json"));
    assert!(rules.contains("scrape_interval: 15s"), "a rate over one minute needs several samples");
    let rules = Yaml::load_from_str(&rules).expect("valid YAML");
    let alerts = list(&rules[0]["groups"][0]["rules"]).iter().map(|rule| text(&rule["expr"]).to_owned());
    let board: serde_json::Value = serde_json::from_str(&board).expect("valid JSON");
    let panels = board["panels"].as_array().expect("a list").iter();
    let targets = panels.flat_map(|panel| panel["targets"].as_array().expect("a list"));
    let targets = targets.map(|target| target["expr"].as_str().expect("a string").to_owned());

    let metric = Regex::new(r"kvnode_\w+").expect("valid");
    let label = Regex::new("(\\w+)=~?\"([^\"]+)\"").expect("valid");
    let mut count = 0;
    let scaler = deploy("autoscaler.yaml");
    let growth = scaler.lines().find_map(|line| line.split_once("metricsQuery: ")).expect("a query").1;
    assert!(growth.ends_with("or vector(0)"), "the metric must be 0 while the cluster shrinks");
    let scaler = Yaml::load_from_str(&scaler).expect("valid YAML");
    assert!(known.contains(text(&scaler[0]["spec"]["metrics"][0]["external"]["metric"]["name"])));
    for query in alerts.chain(targets).chain([growth.to_owned()]) {
        let query = query.replace("job=\"kvnode\"", "");
        for found in metric.find_iter(&query) {
            assert!(known.contains(found.as_str()), "{} does not exist", found.as_str());
            count += 1;
        }
        for found in label.captures_iter(&query) {
            for value in found[2].split('|') {
                assert!(metrics.contains(&format!("{}=\"{value}\"", &found[1])), "{query}: {value}");
            }
        }
    }
    assert!(count > 20, "{count}");
}

#[test]
fn the_nightly_workflow_merges_each_sweep_separately() {
    let ledger = Regex::new(r"--results .sim-results/runs/nightly-(\w*)").expect("valid");
    let found = ledger.captures_iter(include_str!("../../.ci/nightly"));
    let sweeps: Vec<String> = found.map(|found| found[1].to_owned()).collect();
    let header = format!("for sweep in {}; do", sweeps.join(" "));
    assert!(include_str!("../../.github/workflows/nightly.yml").contains(&header), "{header}");
}
