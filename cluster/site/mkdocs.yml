# The documentation site: 'make docs'. hooks.py adds the pages, under their paths from the
# repository's root, so links work here as they do on GitHub.
site_name: SFMedIR
site_description: An encrypted archive of medical images that finds similar cases
copyright: For research and teaching. Not a medical device.
docs_dir: theme
site_dir: ../../.build-site
hooks: [hooks.py]

strict: true
validation:
  omitted_files: warn
  absolute_links: warn
  unrecognized_links: warn
  anchors: warn

theme:
  name: material
  # Readers' browsers must not call other hosts.
  font: false
  icon:
    logo: material/image-search
  favicon: favicon.svg
  palette:
    - media: "(prefers-color-scheme: light)"
      scheme: default
      primary: custom
      accent: teal
    - media: "(prefers-color-scheme: dark)"
      scheme: slate
      primary: custom
      accent: teal
  features:
    - content.code.copy
    - navigation.footer
    - navigation.tabs
    - navigation.tabs.sticky
    - toc.follow
extra_css: [site.css]
extra:
  generator: false
  # The logo would link to a folder, which opens no page without a server.
  homepage: index.html
  # Without a script of this name, the plugin 'offline' loads one from another host.
  polyfills: [iframe-worker.js]

plugins: [search, offline]

markdown_extensions:
  - sane_lists
  - tables
  - toc:
      permalink: true
      toc_depth: 3
  - pymdownx.details
  - pymdownx.highlight:
      pygments_lang_class: true
  - pymdownx.superfences

# A path with * stands for all matching pages that have no entry of their own, sorted by title.
nav:
  - Start:
      - Overview: docs/index.md
      - docs/start/intended-use.md
      - docs/start/tutorial.md
      - docs/start/install.md
      - docs/known-limits.md
      - docs/start/non-goals.md
  - Use:
      - For clinicians:
          - docs/use/page.md
          - docs/use/priors.md
          - docs/use/search.md
          - docs/use/findings.md
          - docs/use/handover.md
      - For researchers:
          - docs/use/research.md
          - Clients/python/README.md
          - docs/use/datasets.md
          - docs/use/volumes.md
          - docs/use/quality.md
      - For those who keep the archive:
          - docs/use/patients.md
          - docs/use/review.md
          - docs/use/dicomweb.md
          - docs/use/undo-and-leave.md
  - Operate:
      - docs/operate/practice.md
      - docs/operate/sizing.md
      - docs/operate/operations.md
      - docs/operate/officers.md
      - docs/operate/retention.md
      - docs/operate/web-server.md
      - docs/operate/pacs.md
      - docs/operate/hl7.md
      - docs/operate/corrections.md
      - docs/operate/mirror.md
      - docs/operate/monitoring.md
      - docs/operate/upgrade-from-format-0.md
      - Storage and platforms:
          - docs/operate/buckets.md
          - docs/operate/postgresql.md
          - docs/operate/packages.md
          - docs/operate/compose.md
          - docs/operate/kubernetes.md
          - docs/operate/ec2.md
      - Models and training:
          - docs/operate/change-the-model.md
          - docs/operate/federation.md
      - Runbooks:
          - docs/runbooks/README.md
          - docs/runbooks/*.md
  - Reference:
      - docs/reference/command-line.md
      - docs/reference/filters.md
      - docs/reference/commands.md
      - docs/reference/training-commands.md
      - docs/reference/daemons.md
      - docs/reference/configuration.md
      - docs/reference/http-api.md
      - docs/reference/python.md
      - docs/reference/conformance.md
      - docs/reference/hl7.md
      - docs/reference/pictures.md
      - Protos/reasons.md
      - docs/terms.md
      - docs/reference/compatibility.md
      - CHANGELOG.md
      - docs/results.md
      - Models/*.md
  - Design:
      - docs/architecture.md
      - docs/design/security.md
      - SECURITY.md
      - Invariants and reasons:
          - docs/design/*.md
      - For contributors:
          - CONTRIBUTING.md
          - docs/dependencies.md
          - docs/lab.md
          - Protos/README.md
  - Specification:
      - docs/formats/README.md
      - docs/formats/*.md
      - Clients/reader/README.md
  - Report:
      - docs/evaluation/paper/README.md
      - docs/evaluation/*.md
