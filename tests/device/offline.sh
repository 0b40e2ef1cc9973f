#!/usr/bin/env bash
# Run the suites of `make test-gpu` within ten minutes, on a machine with a GPU but without a network.
#
#   tests/device/offline.sh download FOLDER 3.12   on another machine: fetch wheels for that Python
#   tests/device/offline.sh run FOLDER [OPTION…]   on the GPU's machine; the options go to pytest
#
# That machine's python3 supplies what an image for machine learning has: PyTorch, numba-cuda, transformers, timm, peft,
# Lightning, pytest with xdist and timeout, Hypothesis, and their libraries. The wheels add the rest, in 30 MB.
set -euo pipefail
wheels="$(realpath -m "${2:?name the folder of the wheels}")"
cd "$(dirname "${BASH_SOURCE[0]}")/../.."

download() {
  local names='annotated-types|cffi|cryptography|cyclopts|docstring-parser|editables|fastapi|hatchling|httptools|installer'
  names+='|opacus|opentelemetry-api|platformdirs|pooch|pycparser|pydantic|pydantic-core|pysocks|python-json-logger'
  names+='|rich-rst|starlette|tenacity|tomlkit|trove-classifiers|typing-extensions|typing-inspection|uvicorn'
  {
    grep -ohE "^($names|pytest-asyncio)==[^ ]+" requirements/dev.txt requirements/image-client-torch.txt |
      tac | sort --stable --unique --field-separator = --key 1,1
    echo 'numpy<2.5' # numba-cuda needs it
  } | python3 -m pip download --quiet --no-deps --only-binary :all: --python-version "$1" --dest "$wheels" \
    --platform manylinux_2_28_x86_64 --platform manylinux2014_x86_64 --requirement /dev/stdin
}

run() {
  local venv=.cache/offline/bin status=0
  local packages='import sysconfig; print(sysconfig.get_path("purelib"))'
  python3 -m venv --clear --without-pip .cache/offline
  python3 -c "$packages" >"$("$venv/python" -c "$packages")/machine.pth"
  local install=("$venv/python" -m pip install --quiet --no-index --no-deps --no-compile --ignore-installed)
  "${install[@]}" "$wheels"/*.whl
  "${install[@]}" --no-build-isolation -e protocol -e operator -e images/client -e images/aggregator -e cli

  unset PYTHONDONTWRITEBYTECODE
  export FEDJOB_REQUIRE_GPU=1 HF_HUB_OFFLINE=1
  local pytest=(timeout --signal INT 540 "$venv/python" -m pytest --quiet --tb short --dist worksteal)
  "${pytest[@]}" --numprocesses 2 tests/gpu "$@" >.cache/offline/kernels.log 2>&1 &
  FEDJOB_TEST_DEVICE=cuda "${pytest[@]}" --numprocesses $((($(nproc) * 2 + 2) / 3)) tests/device "$@" || status=1
  wait $! || status=1
  cat .cache/offline/kernels.log
  return $status
}

case $1 in
  download) download "${3:?name the version of Python, such as 3.12}" ;;
  run) run "${@:3}" ;;
  *) echo "the action is '$1'; use download or run" >&2 && exit 2 ;;
esac
