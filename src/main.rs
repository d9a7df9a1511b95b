#![forbid(unsafe_code)]

fn main() -> std::process::ExitCode {
    torrens::cli::main()
}
