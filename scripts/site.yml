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
  - Ten minutes: tutorial/first-steps.md
  - Install:
      - how-to/create-a-cluster.md
      - how-to/from-ironic.md
      - reference/capacity.md
  - Configure:
      - reference/configuration.md
      - how-to/authentication.md
      - how-to/deployment.md
      - how-to/networks.md
      - how-to/switches.md
      - how-to/volumes.md
      - how-to/images.md
      - how-to/object-stores.md
      - reference/vendors.md
  - Operate:
      - reference/admin-api.md
      - explanation/power-sync.md
      - reference/bad-bmcs.md
      - explanation/takeover.md
      - explanation/compute-events.md
      - how-to/notifications.md
      - reference/compatibility.md
      - reference/stability.md
  - Runbooks:
      - how-to/upgrade.md
      - how-to/replace-a-dead-conductor.md
      - how-to/lose-quorum-and-recover.md
      - how-to/overruled.md
      - how-to/break-a-lock.md
  - Errors:
      - reference/errors/CFG-101.md
      - reference/errors/CFG-102.md
      - reference/errors/CFG-103.md
      - reference/errors/CFG-104.md
      - reference/errors/CFG-105.md
      - reference/errors/CFG-106.md
      - reference/errors/CFG-201.md
  - Develop:
      - develop/bmc-sim.md
      - develop/chaos.md
      - develop/bench.md
