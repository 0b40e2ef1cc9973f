# Publishes a version when its tag is pushed: docs/contribute/releasing.md.
name: release

on:
  push:
    tags: ["v*"]

permissions: {}

concurrency:
  group: release

defaults:
  run:
    shell: bash

env:
  # Registry and folder of the images and the chart, such as ghcr.io/OWNER/fedjob: a variable of the repository.
  REGISTRY: ${{ vars.REGISTRY }}

jobs:
  version:
    name: Check the version
    runs-on: ubuntu-24.04
    timeout-minutes: 5
    permissions:
      contents: read
    steps:
      - uses: actions/checkout@08c6903cd8c0fde910a37f88322edcfb5dd907a8 # v5.0.0
        with:
          persist-credentials: false
      - run: |
          version="$(cat VERSION)"
          test "$GITHUB_REF_NAME" = "v$version" || { echo "::error::the tag is $GITHUB_REF_NAME, VERSION is $version"; exit 1; }
          grep -q "^## $version - 20" CHANGELOG.md || { echo "::error::CHANGELOG.md has no dated section for $version"; exit 1; }
          test -n "$REGISTRY" || { echo "::error::set the repository's variable REGISTRY: docs/contribute/releasing.md"; exit 1; }

  ci:
    name: Tests
    needs: version
    permissions:
      contents: read
    uses: ./.github/workflows/ci.yaml

  test-all:
    name: All tests
    needs: version
    permissions:
      contents: read
    uses: ./.github/workflows/test-all.yaml

  packages:
    name: Build the Python distributions
    needs: [ci, test-all]
    runs-on: ubuntu-24.04
    timeout-minutes: 15
    permissions:
      contents: read
    outputs:
      projects: ${{ steps.list.outputs.projects }}
    steps:
      - uses: actions/checkout@08c6903cd8c0fde910a37f88322edcfb5dd907a8 # v5.0.0
        with:
          persist-credentials: false
      - uses: actions/setup-python@e797f83bcb11b83ae66e0230d6156d7c80228e7c # v6.0.0
        with:
          python-version: "3.11"
      - run: make release-packages PYTHON=python3.11
      - id: list
        run: |
          projects="$(cd build/packages && for file in *.tar.gz; do echo "${file%-*}"; done | tr _ - | jq -cnR '[inputs]')"
          echo "projects=$projects" >> "$GITHUB_OUTPUT"
      - uses: actions/upload-artifact@bbbca2ddaa5d8feaa63e36b76fdaad77386f024f # v7.0.0
        with:
          name: packages
          path: build/packages

  images:
    name: Publish the images and the chart
    needs: [ci, test-all]
    runs-on: ubuntu-24.04
    timeout-minutes: 150 # the images for arm64 are built in an emulator
    permissions:
      contents: read
      id-token: write # for signatures without a key
      packages: write
    steps:
      - uses: actions/checkout@08c6903cd8c0fde910a37f88322edcfb5dd907a8 # v5.0.0
        with:
          persist-credentials: false
      - uses: ./.github/actions/cluster-tools
      - uses: sigstore/cosign-installer@6f9f17788090df1f26f669e9d70d6ae9567deba6 # v4.1.2
      - name: Log in to the registry
        run: docker login "${REGISTRY%%/*}" --username "$GITHUB_ACTOR" --password-stdin <<< "$TOKEN"
        env:
          TOKEN: ${{ github.token }}
      - name: Install the emulator for arm64
        run: sudo apt-get update && sudo apt-get install --yes --no-install-recommends qemu-user-static
      - name: Build and push the images
        run: |
          docker buildx create --name "$BUILDX_BUILDER" --driver docker-container
          make release-images DOCKER_BUILD_FLAGS="--build-arg REVISION=$GITHUB_SHA"
        env:
          BUILDX_BUILDER: release # the default one cannot attach an SBOM
      - name: Sign the images
        run: make release-sign
      - name: Push and sign the charts
        run: |
          make release-chart
          for chart in fedjob fedjob-site; do
            helm push "build/$chart-$(cat VERSION).tgz" "oci://$REGISTRY/charts" 2>&1 | tee build/pushed
            cosign sign --yes "$REGISTRY/charts/$chart@$(sed -n 's/^Digest: //p' build/pushed)"
          done
      - uses: actions/upload-artifact@bbbca2ddaa5d8feaa63e36b76fdaad77386f024f # v7.0.0
        with:
          name: manifests
          path: |
            build/install.yaml
            build/fedjob-*.tgz

  pypi:
    name: Publish ${{ matrix.project }}
    needs: [packages, images]
    runs-on: ubuntu-24.04
    timeout-minutes: 15
    permissions:
      id-token: write # for trusted publishing
    strategy:
      fail-fast: false
      matrix:
        project: ${{ fromJSON(needs.packages.outputs.projects) }}
    environment: pypi-${{ matrix.project }}
    steps:
      - uses: actions/download-artifact@3e5f45b2cfb9172054b4087a40e8e0b5a5461e7c # v8.0.1
        with:
          name: packages
          path: packages
      - run: mkdir dist && mv packages/"${PROJECT//-/_}"-* dist
        env:
          PROJECT: ${{ matrix.project }}
      - uses: pypa/gh-action-pypi-publish@dc37677b2e1c63e2034f94d8a5b11f265b73ba33 # v1.14.2

  github:
    name: Create the release on GitHub
    needs: [images, pypi]
    runs-on: ubuntu-24.04
    timeout-minutes: 5
    permissions:
      contents: write
    steps:
      - uses: actions/checkout@08c6903cd8c0fde910a37f88322edcfb5dd907a8 # v5.0.0
        with:
          persist-credentials: false
      - uses: actions/download-artifact@3e5f45b2cfb9172054b4087a40e8e0b5a5461e7c # v8.0.1
        with:
          name: manifests
          path: build
      - run: |
          awk -v version="${GITHUB_REF_NAME#v}" '/^## / {found = $2 == version; next} found' CHANGELOG.md > notes.md
          cd build
          sha256sum -- * > SHA256SUMS
          gh release create "$GITHUB_REF_NAME" --verify-tag --title "$GITHUB_REF_NAME" --notes-file ../notes.md -- *
        env:
          GH_TOKEN: ${{ github.token }}
