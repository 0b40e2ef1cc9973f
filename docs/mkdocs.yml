# The site of the manual: `make docs` collects its sources with docs/assemble_site.py, and builds it with Zensical.
site_name: fedjob
site_description: Federated learning on one machine, across organisations and on Kubernetes
docs_dir: manual # both are in build/, where this file is copied to
site_dir: site
use_directory_urls: false
extra_css: [site.css]

theme:
  font: false # no requests to a font service
  icon: {logo: material/hub-outline}
  palette:
  - {media: "(prefers-color-scheme: light)", scheme: default, toggle: {icon: material/weather-night, name: Dark mode}}
  - {media: "(prefers-color-scheme: dark)", scheme: slate, toggle: {icon: material/weather-sunny, name: Light mode}}
  features: [content.code.copy, navigation.footer, navigation.sections, navigation.tabs, navigation.top, search.highlight]

markdown_extensions:
- attr_list
- tables
- toc:
    permalink: true
    toc_depth: 3
    slugify: !!python/object/apply:pymdownx.slugs.slugify {kwds: {case: lower}} # the anchors that GitHub makes
- pymdownx.highlight
- pymdownx.superfences:
    custom_fences:
    - {name: mermaid, class: mermaid, format: !!python/name:pymdownx.superfences.fence_code_format ""}

