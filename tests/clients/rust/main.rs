//! The `redis` crate's cluster client, used as documented. If KV_KILL_PID is set, the check kills the node with that
//! process ID. The client must then recover automatically.

use std::collections::BTreeSet;
use std::env;
use std::process::Command;

use redis::cluster::ClusterClient;
use redis::cluster_async::ClusterConnection;
use redis::cluster_read_routing::RandomReplicaStrategy;
use redis::{AsyncTypedCommands, RedisResult, cmd};

/// Replaces the values covered by `context` and returns the new value's context. An empty context covers nothing.
async fn write(client: &mut ClusterConnection, key: &str, value: &str, context: &str) -> RedisResult<String> {
    let mut put = cmd("KV.PUT");
    put.arg(key).arg(value).arg("CONTEXT").arg(context).arg("CONSISTENCY").arg("quorum");
    let reply: Vec<String> = put.query_async(client).await?;
    Ok(reply[0].clone())
}

/// Returns a context and all concurrent values.
async fn read(client: &mut ClusterConnection, key: &str) -> RedisResult<(String, BTreeSet<String>)> {
    let mut get = cmd("KV.GET");
    let reply: Vec<String> = get.arg(key).arg("CONSISTENCY").arg("quorum").query_async(client).await?;
    Ok((reply[0].clone(), reply[1..].iter().cloned().collect()))
}

/// Two clients update a shopping cart concurrently. The application reads both values and merges them.
async fn siblings(client: &mut ClusterConnection, cart: &str) -> RedisResult<()> {
    write(client, cart, "milk,eggs", "").await?;
    write(client, cart, "milk,bread", "").await?;
    let (context, values) = read(client, cart).await?;
    assert_eq!(values, ["milk,bread", "milk,eggs"].map(String::from).into());

    let items: BTreeSet<&str> = values.iter().flat_map(|value| value.split(',')).collect();
    let merged = Vec::from_iter(items).join(",");
    let context = write(client, cart, &merged, &context).await?;
    assert_eq!(read(client, cart).await?.1, ["bread,eggs,milk".to_string()].into());

    // The context makes the read wait for the client's own write, even though a reply from any single replica would
    // satisfy `R one`.
    let mut get = cmd("KV.GET");
    get.arg(cart).arg("CONTEXT").arg(context).arg("R").arg("one");
    let reply: Vec<String> = get.query_async(client).await?;
    assert_eq!(reply[1..], ["bread,eggs,milk"]);
    println!("ok   siblings are merged");
    Ok(())
}

/// Writes keys across many slots and reads each one back.
async fn use_all_nodes(client: &mut ClusterConnection, run: &str, word: &str) -> RedisResult<()> {
    for number in 0..100 {
        let (key, value) = (format!("{run}:{number}"), format!("{word}{number}"));
        client.set(&key, &value).await?;
        assert_eq!(client.get(&key).await?, Some(value), "{key}");
    }
    Ok(())
}

async fn check() -> RedisResult<()> {
    let port = env::var("KV_PORT").unwrap_or("7101".into());
    let nodes = [format!("redis://127.0.0.1:{port}")];
    let run = format!("rust:{}", std::process::id());
    let mut client = ClusterClient::new(nodes.clone())?.get_async_connection().await?;
    siblings(&mut client, &format!("{run}:cart")).await?;
    use_all_nodes(&mut client, &run, "first").await?;
    println!("ok   set and get");

    let replicas = ClusterClient::builder(nodes).read_routing_strategy(RandomReplicaStrategy).build()?;
    let mut reader = replicas.get_async_connection().await?;
    use_all_nodes(&mut reader, &run, "second").await?;
    println!("ok   reads from replicas");

    if let Ok(node) = env::var("KV_KILL_PID") {
        assert!(
            Command::new("kill").args(["-9", &node]).status()?.success(),
            "process {node} is not running"
        );
        use_all_nodes(&mut client, &run, "third").await?;
        use_all_nodes(&mut reader, &run, "fourth").await?;
        println!("ok   keeps working after a node is killed");
    }
    Ok(())
}

fn main() -> RedisResult<()> {
    tokio::runtime::Builder::new_current_thread().enable_all().build()?.block_on(check())
}
