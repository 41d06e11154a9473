//! Disk usage of images, containers and volumes, and how to free it: `docker system df` and `prune`.

use swarm_testkit::{Daemon, Engine};

use swarm_e2e::{IMAGE, can_run, request, single, table};

/// A script that writes into the container's own layer and into its volume.
const WRITE: &str = "head -c 3000000 /dev/zero > /data/file; head -c 2000000 /dev/zero > /own";

#[test]
fn disk_usage_is_reported() {
    if !can_run() {
        return;
    }
    let cluster = single();
    let engine = &cluster[0];
    engine.docker(&["volume", "create", "empty"]).ok();
    let run = ["run", "--name", "writer", "--volume", "full:/data", IMAGE, "sh", "-c", WRITE];
    engine.docker(&run).ok();
    engine.docker(&["tag", IMAGE, "again:1"]).ok();

    let row = |kind: &str| {
        let format = "{{.Type}}|{{.TotalCount}} {{.Active}} {{.Size}} {{.Reclaimable}}";
        let text = engine.docker(&["system", "df", "--format", format]).ok();
        let row = text.lines().find_map(|line| line.strip_prefix(&format!("{kind}|")));
        row.unwrap_or_else(|| panic!("no {kind} in {text}")).to_owned()
    };
    assert_eq!(row("Local Volumes"), "2 1 3MB 0B (0%)");
    assert_eq!(row("Containers"), "1 0 2MB 2MB (100%)");
    assert_eq!(row("Build Cache"), "0 0 0B 0B");
    let images = row("Images");
    let image = images.split(' ').nth(2).expect("a size");
    assert_eq!(images, format!("1 1 {image} 0B (0%)"));
    in_detail(engine);

    engine.docker(&["rm", "writer"]).ok();
    assert_eq!(row("Local Volumes"), "2 0 3MB 3MB (100%)");
    assert_eq!(row("Images"), format!("1 0 {image} {image} (100%)"));
}

fn in_detail(engine: &Daemon) {
    let text = engine.docker(&["system", "df", "--verbose"]).ok();
    let volumes = text.split("Local Volumes space usage:").nth(1).expect("a section of volumes");
    let mut volumes = table(volumes.trim_start());
    volumes.retain(|row| ["empty", "full"].contains(&row[0].as_str()));
    assert_eq!(volumes, [["empty", "0", "0B"], ["full", "1", "3MB"]], "{text}");
    let size = engine.inspect(IMAGE, "{{.Size}}");
    let (_, usage) = request(engine, "GET", "/v1.43/system/df?type=image", b"");
    assert_eq!(usage["LayersSize"].to_string(), size);
}

#[test]
fn unused_data_is_pruned() {
    if !can_run() {
        return;
    }
    let cluster = single();
    let engine = &cluster[0];
    let prune = |more: &[&str]| {
        let text = engine.docker(&[&["system", "prune", "--force"][..], more].concat()).ok();
        let total = text.lines().last().and_then(|l| l.strip_prefix("Total reclaimed space: "));
        total.unwrap_or_else(|| panic!("no total in {text}")).to_owned()
    };
    let run = ["run", "--volume", "/data", "--volume", "named:/named", IMAGE, "sh", "-c", WRITE];
    engine.docker(&run).ok();
    assert_eq!(prune(&[]), "2MB");
    assert_eq!(prune(&["--volumes"]), "3MB");
    assert_eq!(engine.docker(&["volume", "ls", "--quiet"]).ok(), "named");
    assert_ne!(prune(&["--all"]), "0B");
    assert_eq!(engine.docker(&["images", "--quiet"]).ok(), "");
    assert_eq!(prune(&["--all", "--volumes"]), "0B");
}
