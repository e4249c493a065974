//! What was put into nodes comes out again.

use crate::provisioning::image_copies::Site;
use std::fs;

#[test]
#[ignore = "slow"]
fn an_export_changes_nothing_and_rebuilds_the_nodes() {
    let site = Site::start(1, "");
    let node = site.first_node();
    site.add("ann", "admin");
    let run = |line: &str, wanted| site.prints("ann", line, wanted);
    let bmc = site.json("ann", "nodes --columns bmc")[0]["bmc"].take();
    let save = |text: &str| fs::write(site.path("file"), text).unwrap();
    save(&format!(
        "Name,BMC,OS address,Gateway,VLAN\n{node},{bmc},192.0.2.7/25,192.0.2.1,7\n"
    ));
    run("enroll file --yes", "update extra/");
    let fields = [
        "extra/asset=007",
        "automated_clean:=false",
        r#"properties/root_device:={"size":447}"#,
        "description=Zürich",
        "boot_interface=redfish-virtual-media",
    ];
    let edit = format!("edit {node} --set {}", fields.join(" --set "));
    run(&format!("{edit} --dry-run"), "extra/asset, automated_clean");
    run(&edit, "");
    run(&format!("api -X PUT nodes/{node}/traits/CUSTOM_GPU"), "");
    for field in fields {
        run(&format!("node {node}"), field);
    }

    let all = "uuid,state,power,maintenance,retired,conductor,rack,address,bmc,mac,macs,model,serial,cpus,memory-mb,image,resource-class,error";
    let columns = all
        .split(',')
        .map(|one| format!("bmc,{one}").replace("bmc,bmc", "bmc"))
        .chain([all.into()]);
    let formats = columns.map(|some| format!("csv --columns name,{some}"));
    for format in formats.chain(["csv".into(), "inventory".into()]) {
        let export = site
            .laptop("ann", &format!("nodes --format {format}"))
            .output()
            .unwrap();
        assert!(export.status.success(), "{export:?}");
        save(&String::from_utf8_lossy(&export.stdout));
        run("enroll file --dry-run", "6 unchanged");
    }

    run("remove * --yes", "6 of 6");
    fs::write(site.path("password"), "password").unwrap();
    run("enroll file --yes --password-file password", "6 to create");
    assert_eq!(
        run("nodes --format inventory", "CUSTOM_GPU"),
        fs::read_to_string(site.path("file")).unwrap()
    );
}
