//! `math.random` and `math.randomseed`.
//!
//! Lua's own functions use C's `rand`, whose state belongs to the whole process. Scripts run in parallel, so they would
//! disturb each other's seeded sequences. Each script therefore gets its own generator. It is POSIX's `lrand48`, as in
//! Redis, so a seed also yields the same numbers as there.

use mlua::{Error, Lua, Table, Variadic};
use rand::rand_core::TryRng;
use rand::rngs::SysRng;

/// The generator's state, of which the lowest 48 bits count. It is created when a script first needs it.
struct State(u64);

/// Replaces both functions in the `math` library.
pub fn install(lua: &Lua) -> mlua::Result<()> {
    let math: Table = lua.globals().get("math")?;
    math.set("random", lua.create_function(random)?)?;
    math.set("randomseed", lua.create_function(seed)?)
}

fn seed(lua: &Lua, seed: f64) -> mlua::Result<()> {
    lua.set_app_data(State(((whole(seed) as i64 as u64) << 16) | 0x330e));
    Ok(())
}

fn random(lua: &Lua, bounds: Variadic<f64>) -> mlua::Result<f64> {
    // If the system cannot provide a random number, the sequence is predictable but still valid.
    let State(old) =
        lua.remove_app_data().unwrap_or_else(|| State(SysRng.try_next_u64().unwrap_or_default()));
    let new = old.wrapping_mul(0x5_deec_e66d).wrapping_add(11);
    lua.set_app_data(State(new));
    let max = i32::MAX as u64;
    let fraction = (((new >> 17) & max) % max) as f64 / max as f64;
    let (low, high) = match bounds[..] {
        [] => return Ok(fraction),
        [high] => (1.0, whole(high)),
        [low, high] => (whole(low), whole(high)),
        _ => return Err(Error::runtime("wrong number of arguments to 'random'")),
    };
    if low > high {
        return Err(Error::runtime("bad argument to 'random' (interval is empty)"));
    }
    Ok((fraction * (high - low + 1.0)).floor() + low)
}

/// As in Redis, an argument is cut to 32 bits, so a time in microseconds is a valid seed.
fn whole(number: f64) -> f64 {
    f64::from(number as i64 as i32)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn scripts_do_not_share_a_generator() {
        let states = [Lua::new(), Lua::new()];
        let run = |lua: &Lua, code: &str| lua.load(code).eval::<Option<f64>>().expect("the code is valid");
        states.iter().for_each(|lua| install(lua).expect("there is enough memory"));
        let both = |code| states.each_ref().map(|lua| run(lua, code));
        let [one, other] = both("return math.random() + math.random() / 2^31");
        assert_ne!(one, other);
        both("math.randomseed(10)");
        assert_eq!(both("return math.random(1000)"), [Some(879.0); 2]);
    }
}
