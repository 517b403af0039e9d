//! `highwater completion` and `highwater man`: shell completions and manual pages, generated from
//! the definition of the command line.

use std::io::Write;
use std::path::{Path, PathBuf};

use clap::{Args, Command, ValueEnum};
use clap_mangen::Man;
use highwater_cli_base::output::format_count;
use highwater_cli_base::{CommandError, failed};
use highwater_env::{create_public_directory, write_public};

#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  source <(highwater completion bash)
  highwater completion zsh > \"${fpath[1]}/_highwater\"
  highwater completion fish > ~/.config/fish/completions/highwater.fish")]
pub(super) struct CompletionArguments {
    /// Shell to complete for
    #[arg(value_enum)]
    shell: Shell,
}

#[derive(Clone, Copy, Debug, ValueEnum)]
enum Shell {
    /// Bash
    Bash,
    /// Z shell
    Zsh,
    /// fish
    Fish,
}

#[derive(Debug, Args)]
#[command(after_help = "\
Example:
  highwater man ~/.local/share/man/man1")]
pub(super) struct ManArguments {
    /// Directory for the pages; created if it does not exist
    #[arg(value_name = "DIR")]
    directory: PathBuf,
}

pub(super) fn completion(
    arguments: &CompletionArguments,
    mut root: Command,
    out: &mut dyn Write,
) -> Result<(), CommandError> {
    let shell = match arguments.shell {
        Shell::Bash => clap_complete::Shell::Bash,
        Shell::Zsh => clap_complete::Shell::Zsh,
        Shell::Fish => clap_complete::Shell::Fish,
    };
    // The generator panics if a write fails, as into a closed pipe.
    let mut script = Vec::new();
    clap_complete::generate(shell, &mut root, "highwater", &mut script);
    Ok(out.write_all(&script)?)
}

pub(super) fn man(
    arguments: &ManArguments,
    root: Command,
    out: &mut dyn Write,
) -> Result<(), CommandError> {
    let directory = &arguments.directory;
    let mut root = root.disable_help_subcommand(true);
    root.build();
    let written = create_public_directory(directory).and_then(|()| write_pages(&root, directory));
    let directory = directory.display();
    let count = written
        .map_err(|error| failed(format!("failed to write manual pages to {directory}: {error}")))?;
    Ok(writeln!(out, "wrote {} to {directory}", format_count(count, "page"))?)
}

/// Writes the pages of a command and its subcommands, and returns their number.
fn write_pages(command: &Command, directory: &Path) -> std::io::Result<u64> {
    let man = Man::new(command.clone()).source(concat!("highwater ", env!("CARGO_PKG_VERSION")));
    let mut page = Vec::new();
    man.render(&mut page)?;
    write_public(&directory.join(man.get_filename()), &page)?;
    let mut visible = command.get_subcommands().filter(|command| !command.is_hide_set());
    visible.try_fold(1, |count, command| Ok(count + write_pages(command, directory)?))
}
