site_name: baton
docs_dir: ../docs
# Pages that can be opened as files.
use_directory_urls: false
theme: {name: readthedocs, highlightjs: false}
plugins: [search]
# Files outside docs/ are in the repository only.
validation: {links: {not_found: info, unrecognized_links: info}}
exclude_docs: "alerts.test.yml"
nav:
  - Ten minutes: index.md
  - Install:
      - runbooks/create-a-cluster.md
      - from-ironic.md
      - capacity.md
  - Configure:
      - configuration.md
      - authentication.md
      - deployment.md
      - networks.md
      - switches.md
      - volumes.md
      - images.md
      - object-stores.md
      - vendors.md
  - Operate:
      - admin-api.md
      - power-sync.md
      - bad-bmcs.md
      - takeover.md
      - compute-events.md
      - notifications.md
      - compatibility.md
      - stability.md
  - Runbooks:
      - runbooks/upgrade.md
      - runbooks/replace-a-dead-conductor.md
      - runbooks/lose-quorum-and-recover.md
      - runbooks/overruled.md
      - runbooks/break-a-lock.md
  - Errors:
      - errors/CFG-101.md
      - errors/CFG-102.md
      - errors/CFG-103.md
      - errors/CFG-104.md
      - errors/CFG-105.md
      - errors/CFG-106.md
      - errors/CFG-201.md
  - Develop:
      - develop/bmc-sim.md
      - develop/chaos.md
      - develop/bench.md
