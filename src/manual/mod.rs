#![doc = include_str!("links.txt")]
#![doc = include_str!("README.md")]

/// Declares one module per manual page. Each module contains only the page's text.
///
/// The pages link to each other through reference labels, which are defined at the bottom of each page so that they
/// work on the web. Rustdoc reads the definitions in `links.txt` first, and the first definition of a label wins.
macro_rules! pages {
    ($($page:ident,)+) => {
        $(
            #[doc = include_str!("links.txt")]
            #[doc = include_str!(concat!(stringify!($page), ".md"))]
            pub mod $page {}
        )+
    };
}

pages! {
    architecture,
    disk_format,
    durability,
    membership,
    mutants,
    operation_figures,
    operations,
    pitfalls,
    redis,
    redis_differences,
    replication,
    scenarios,
    simulation,
    simulation_figures,
    storage_figures,
    upgrades,
    wire_protocol,
}
