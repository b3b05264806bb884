//! Tests for the generator of random worlds.

use kvsim::base::time::Duration;
use kvsim::sim::scenario::Scenario;
use kvsim::sim::scenario::swarm::{draw, is_drawn};
use toml::{Table, Value};

fn drawn(text: &str, seed: u64) -> String {
    draw(text, seed).expect("a valid file")
}

#[test]
fn every_seed_generates_a_valid_scenario() {
    let seeds = std::env::var("KVSIM_GENERATOR_SEEDS").map_or(300, |seeds| seeds.parse().expect("a number"));
    for seed in 0..seeds {
        let text = drawn("draw = 'all'", seed);
        if let Err(problem) = Scenario::read(&text, "drawn") {
            panic!("seed {seed}: {}\n{text}", problem.render("drawn", &text));
        }
    }
}

#[test]
fn every_seed_generates_a_valid_siege_and_most_sieges_demand_service() {
    let read = |seed| Scenario::read(&drawn("draw = 'siege'", seed), "siege").expect("a valid scenario");
    assert!((0..100).filter(|&seed| read(seed).expect.served.is_some()).count() > 50);
    assert!(draw("draw = 'siege'\n[cluster]\nnodes = 1", 1).is_err());
}

#[test]
fn every_seed_generates_a_valid_lifecycle_and_a_valid_drill() {
    for pinned in ["", "[cluster]\nnodes = 1", "[cluster]\nnodes = 2", "[run]\nduration = '1s'"] {
        for seed in 0..if pinned.is_empty() { 100 } else { 10 } {
            for family in ["lifecycle", "drill"] {
                let text = drawn(&format!("draw = '{family}'\n{pinned}"), seed);
                assert_eq!(
                    Scenario::read(&text, "drawn").err().map(|problem| problem.render("drawn", &text)),
                    None
                );
            }
        }
    }
}

#[test]
fn every_seed_generates_a_valid_trial_and_a_valid_volley() {
    for text in (0..100).flat_map(|seed| ["draw = 'trial'", "draw = 'volley'"].map(|file| drawn(file, seed)))
    {
        assert_eq!(Scenario::read(&text, "drawn").err().map(|it| it.render("drawn", &text)), None);
    }
    assert!(draw("draw = 'trial'\n[cluster]\nnodes = 3", 1).is_err());
}

#[test]
fn values_set_in_the_file_are_kept() {
    let tables = "[cluster]\nnodes = 4\nn = 2\n[run]\nduration = \"7s\"\n[clients]\nkeys = 9";
    let file = format!("name = \"mine\"\ndraw = true\n{tables}");
    for seed in 0..100 {
        let scenario = Scenario::read(&drawn(&file, seed), "drawn").expect("a valid scenario");
        assert_eq!((&*scenario.name, scenario.nodes.len(), scenario.nodes[0].n), ("mine", 4, 2));
        assert_eq!((scenario.duration, scenario.clients.len()), (Duration::from_secs(7), 1));
        assert_eq!(scenario.clients[0].keys, 9);
    }
}

#[test]
fn setting_one_value_does_not_change_the_others() {
    for seed in 0..20 {
        let free = drawn("draw = true", seed);
        let fixed = drawn("draw = true\n[disk]\nslow = \"3%\"", seed);
        let without = |text: &str| {
            let mut table: Table = text.parse().expect("a valid file");
            table
                .get_mut("disk")
                .and_then(Value::as_table_mut)
                .expect("the scenario has a [disk] table")
                .remove("slow");
            table
        };
        assert_eq!(without(&free), without(&fixed));
    }
}

#[test]
fn adding_spares_leaves_the_rest_of_the_scenario_unchanged() {
    let mut with_spares = 0;
    for seed in 0..100 {
        let [mut free, mut fixed]: [Table; 2] = ["", "[cluster]\nspares = 0"]
            .map(|more| drawn(&format!("draw = true\n{more}"), seed).parse().expect("a valid file"));
        if free["cluster"].get("spares").is_some() {
            with_spares += 1;
            free["clients"].as_array_mut().expect("groups of clients").pop();
        }
        for table in [&mut free, &mut fixed] {
            let cluster = table["cluster"].as_table_mut().expect("a table");
            cluster.retain(|key, _| !["spares", "step", "grow_after", "shrink_after"].contains(&key));
        }
        assert_eq!(free, fixed, "seed {seed}");
    }
    assert!(with_spares > 0);
}

#[test]
fn the_first_seeds_include_every_kind_of_membership_change() {
    let texts: String = (0..200).map(|seed| drawn("draw = true", seed)).collect();
    for part in ["fault.replace", "force = true", "zone = ", "capacity = ", "fault.commit", "\"manual\""] {
        assert!(texts.contains(part), "{part}");
    }
}

#[test]
fn only_files_that_enable_draw_are_randomised() {
    assert!(is_drawn("draw = true") && is_drawn("draw = 'siege'"));
    assert!(!is_drawn("draw = false") && !is_drawn("[run]\ndraw = true") && !is_drawn("draw = "));
}
