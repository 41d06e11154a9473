//! Images that are built on demand, in the format of `docker save`: a static busybox with its applets, or a large one.

use std::fs;
use std::io::Write;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result, ensure};
use serde_json::{Value, json};
use sha2::{Digest, Sha256};
use tar::{Builder, EntryType, Header};

const PATH: &str = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin";
const PASSWD: &str = "root:x:0:0:root:/root:/bin/sh\nnobody:x:65534:65534:nobody:/:/bin/false\n";
const GROUP: &str = "root:x:0:\nnogroup:x:65534:\n";
const DIRECTORIES: [(&str, u32); 9] = [
    ("bin/", 0o755),
    ("etc/", 0o755),
    ("dev/", 0o755),
    ("proc/", 0o755),
    ("sys/", 0o755),
    ("root/", 0o700),
    ("tmp/", 0o1777),
    ("var/", 0o755),
    ("var/www/", 0o755),
];

/// Builds an archive for `docker load` with one image of this name (`name:tag`): busybox, running `sh` by default.
///
/// Needs a statically linked busybox (Debian's package busybox-static), or one named by `BUSYBOX`.
pub fn busybox_image_tar(name: &str) -> Vec<u8> {
    build(name, &[]).expect("build a busybox image")
}

/// Like [`busybox_image_tar`], with a program of this machine in `/bin`, and the libraries that it needs.
pub fn program_image_tar(name: &str, program: &Path) -> Vec<u8> {
    build(name, &[program]).expect("build an image with a program")
}

/// Writes an archive for `docker load` with an image of layers of about this size, always the same. It can't be run.
///
/// Half of a layer is in files of 4 MiB, most of the rest in files of 512 KiB, and an eighth in files of 8 KiB. A
/// quarter of the content is random, like compressed files; the rest is parts of busybox.
pub fn write_large_image(path: &Path, name: &str, layers: usize, layer_bytes: usize) {
    write_image(path, name, (0..layers).map(|number| large_layer(number, layer_bytes)));
}

/// Like [`write_large_image`], with busybox in one more layer, so that it can be run.
pub fn write_large_runnable_image(path: &Path, name: &str, layers: usize, layer_bytes: usize) {
    let large = (0..layers).map(|number| large_layer(number, layer_bytes));
    write_image(path, name, large.chain([layer(&[])]));
}

fn write_image(path: &Path, name: &str, layers: impl Iterator<Item = Result<Vec<u8>>>) {
    let written = fs::File::create(path)
        .map_err(anyhow::Error::from)
        .and_then(|file| archive(file, name, &shell_config(), layers));
    written.expect("write a large image");
}

pub(crate) fn build(name: &str, programs: &[&Path]) -> Result<Vec<u8>> {
    archive(Vec::new(), name, &shell_config(), [layer(programs)].into_iter())
}

fn shell_config() -> Value {
    json!({ "Env": [format!("PATH={PATH}")], "Cmd": ["sh"] })
}

/// Writes an image in the format of `docker save`. `config` is what its containers start with.
pub(crate) fn archive<W: Write>(
    output: W,
    name: &str,
    config: &Value,
    layers: impl Iterator<Item = Result<Vec<u8>>>,
) -> Result<W> {
    let mut archive = Builder::new(output);
    let mut diff_ids = vec![];
    let mut layer_names = vec![];
    for layer in layers {
        let layer = layer?;
        let digest = hex::encode(Sha256::digest(&layer));
        let layer_name = format!("{digest}/layer.tar");
        file(&mut archive, &layer_name, 0o644, &layer)?;
        diff_ids.push(format!("sha256:{digest}"));
        layer_names.push(layer_name);
    }
    let step = json!({ "created": "2020-01-01T00:00:00Z", "created_by": "busybox" });
    let config = serde_json::to_vec(&json!({
        "architecture": architecture(),
        "os": "linux",
        "created": "2020-01-01T00:00:00Z",
        "config": config,
        "rootfs": { "type": "layers", "diff_ids": diff_ids },
        "history": vec![step; diff_ids.len()],
    }))?;
    let config_name = format!("{}.json", hex::encode(Sha256::digest(&config)));
    let manifest = serde_json::to_vec(
        &json!([{ "Config": config_name, "RepoTags": [name], "Layers": layer_names }]),
    )?;
    file(&mut archive, &config_name, 0o644, &config)?;
    file(&mut archive, "manifest.json", 0o644, &manifest)?;
    Ok(archive.into_inner()?)
}

fn large_layer(number: usize, bytes: usize) -> Result<Vec<u8>> {
    // gzip finds no repetition that is further apart than 32 KiB, so one piece of each kind is enough.
    let random: Vec<u8> = (0..4096u32).flat_map(|n| Sha256::digest(n.to_le_bytes())).collect();
    let program = fs::read(find_busybox()?)?;
    let random = random.repeat(bytes / 4 / random.len() + 1);
    let program = program.repeat(bytes / program.len() + 1);
    let mut layer = Builder::new(Vec::new());
    for (kind, mut rest) in
        [("random", &random[..bytes / 4]), ("program", &program[..bytes / 4 * 3])]
    {
        let eighth = rest.len() / 8;
        for (eighths, size) in [(4, 4 << 20), (3, 512 << 10), (1, 8 << 10)] {
            let part = rest.split_off(..eighths * eighth).context("a part of the layer")?;
            for (index, content) in part.chunks(size).enumerate() {
                file(
                    &mut layer,
                    &format!("{number}/{kind}/{size}/{}/{index}", index / 50),
                    0o644,
                    content,
                )?;
            }
        }
    }
    Ok(layer.into_inner()?)
}

fn layer(programs: &[&Path]) -> Result<Vec<u8>> {
    let busybox = find_busybox()?;
    let mut layer = Builder::new(Vec::new());
    for (directory, mode) in DIRECTORIES {
        layer.append_data(
            &mut header(EntryType::Directory, mode, 0),
            directory,
            std::io::empty(),
        )?;
    }
    file(&mut layer, "etc/passwd", 0o644, PASSWD.as_bytes())?;
    file(&mut layer, "etc/group", 0o644, GROUP.as_bytes())?;
    file(&mut layer, "bin/busybox", 0o755, &fs::read(&busybox)?)?;
    for applet in applets(&busybox)? {
        let mut link = header(EntryType::Symlink, 0o777, 0);
        layer.append_link(&mut link, format!("bin/{applet}"), "busybox")?;
    }
    for program in programs {
        let name = program.file_name().context("a program without a name")?.to_string_lossy();
        file(&mut layer, &format!("bin/{name}"), 0o755, &fs::read(program)?)?;
        for library in libraries(program)? {
            file(&mut layer, library.trim_start_matches('/'), 0o755, &fs::read(&library)?)?;
        }
    }
    Ok(layer.into_inner()?)
}

/// Returns the paths of a program's loader and shared libraries.
fn libraries(program: &Path) -> Result<Vec<String>> {
    let output = Command::new("ldd").arg(program).output().context("run ldd")?;
    let list = String::from_utf8(output.stdout)?;
    // A program without libraries may still need the loader, which ldd then leaves out.
    if list.contains("statically linked") {
        return libraries(Path::new("/bin/sh"));
    }
    Ok(list.split_whitespace().filter(|word| word.starts_with('/')).map(str::to_owned).collect())
}

fn find_busybox() -> Result<PathBuf> {
    let named = std::env::var_os("BUSYBOX").map(PathBuf::from);
    let usual = ["/bin/busybox", "/usr/bin/busybox"].map(PathBuf::from);
    named
        .into_iter()
        .chain(usual)
        .find(|path| path.is_file())
        .context("no busybox found: install the package busybox-static")
}

fn applets(busybox: &Path) -> Result<Vec<String>> {
    let output = Command::new(busybox).arg("--list").output()?;
    ensure!(output.status.success(), "{} --list failed", busybox.display());
    let list = String::from_utf8(output.stdout)?;
    Ok(list.lines().filter(|applet| *applet != "busybox").map(str::to_owned).collect())
}

fn file(archive: &mut Builder<impl Write>, path: &str, mode: u32, content: &[u8]) -> Result<()> {
    let size = u64::try_from(content.len())?;
    Ok(archive.append_data(&mut header(EntryType::Regular, mode, size), path, content)?)
}

/// Fixed times and owners, so that the same busybox always gives the same image.
fn header(kind: EntryType, mode: u32, size: u64) -> Header {
    let mut header = Header::new_gnu();
    header.set_entry_type(kind);
    header.set_mode(mode);
    header.set_size(size);
    header.set_uid(0);
    header.set_gid(0);
    header.set_mtime(0);
    header
}

/// The machine's architecture, as images name it.
fn architecture() -> &'static str {
    match std::env::consts::ARCH {
        "x86_64" => "amd64",
        "aarch64" => "arm64",
        other => other,
    }
}
