/// mimalloc is faster than the system allocator for the many small values that a node allocates and frees.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

fn main() -> std::process::ExitCode {
    kvsim::cli::kvnode::main()
}
