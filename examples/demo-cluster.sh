#!/bin/sh
# Run 02-kubernetes.yaml on a kind cluster, from building the images to the finished job; call it as `make demo-cluster`.
# The cluster is fedjob-demo, or the one in KIND_CLUSTER_NAME. It is created if it is missing, from KIND_NODE_IMAGE if that is set.
set -eu
cd "$(dirname "$0")/.."
: "${REGISTRY:?call this as make demo-cluster}" "${TAG:?call this as make demo-cluster}"
own_cluster=fedjob-demo
cluster=${KIND_CLUSTER_NAME:-$own_cluster}
namespace=fedjob-demo
manifest=examples/02-kubernetes.yaml
job=federatedjobs.fedjob.dev/digits

step() {
  printf '\n== %s\n' "$*"
}

fail() {
  printf 'demo-cluster: %s\n' "$*" >&2
  exit 1
}

missing=''
for tool in docker kind kubectl helm; do
  command -v "$tool" >/dev/null || missing="${missing:+$missing, }$tool"
done
[ -z "$missing" ] || fail "not found on PATH: $missing. Install what is missing, or run \`make demo\`, which needs no cluster."
docker info >/dev/null || fail 'Docker does not answer. Start it, and check that your user may run "docker info".'

# Every tool gets a kubeconfig with this cluster alone, and no setting that names another one.
mkdir -p build
export KUBECONFIG="$PWD/build/$cluster.kubeconfig" KUBERC=off
unset HELM_KUBECONTEXT HELM_KUBEAPISERVER HELM_KUBETOKEN
rm -f "$KUBECONFIG"

clusters=$(kind get clusters 2>/dev/null) || fail 'kind cannot list its clusters; "kind get clusters" says why.'
if printf '%s\n' "$clusters" | grep -qxF -- "$cluster"; then
  step "Using the kind cluster $cluster"
  if ! kind export kubeconfig --name "$cluster" || ! kubectl get nodes --request-timeout=30s; then
    fail "the cluster $cluster does not answer. Start its containers, or run \"kind delete cluster --name $cluster\"."
  fi
else
  step "Creating the kind cluster $cluster"
  kind create cluster --name "$cluster" ${KIND_NODE_IMAGE:+--image "$KIND_NODE_IMAGE"}
fi
kubectl config set-context --current --namespace "$namespace" >/dev/null

step 'Building the images operator, client and aggregator'
make --no-print-directory images IMAGE_FOLDERS='operator images/client images/aggregator' TORCH= PUSH=
kind load docker-image --name "$cluster" "$REGISTRY/operator:$TAG" "$REGISTRY/client:$TAG" "$REGISTRY/aggregator:$TAG"

step 'Installing the operator'
# A rebuilt image keeps its tag, so only this annotation makes Kubernetes replace the operator's pod.
image_id=$(docker image inspect --format '{{.Id}}' "$REGISTRY/operator:$TAG")
helm upgrade --install fedjob charts/fedjob --namespace fedjob-system --create-namespace --wait \
  --set-string "registry=$REGISTRY,operator.podAnnotations.image-id=$image_id" \
  --set-string "operator.image.tag=$TAG,jobs.client.image.tag=$TAG,jobs.aggregator.image.tag=$TAG" >/dev/null ||
  fail "Helm could not install the operator. Look at its pod: kubectl --kubeconfig '$KUBECONFIG' describe pods --namespace fedjob-system"

step "Running $manifest in the namespace $namespace"
kubectl get namespace "$namespace" >/dev/null 2>&1 || kubectl create namespace "$namespace"
# The job of an earlier call has finished, and would leave its volume behind.
kubectl delete --ignore-not-found --cascade=foreground -f "$manifest"
kubectl delete --ignore-not-found persistentvolumeclaims --selector fedjob.dev/job=digits
kubectl apply -f "$manifest"
# A job that fails gets a completionTime too. The phase below tells the outcome, also after a timeout.
kubectl wait --for=jsonpath='{.status.completionTime}' "$job" --timeout=15m >/dev/null || true

step 'kubectl get federatedjobs'
kubectl get federatedjobs.fedjob.dev

cat <<END

To look further, point this shell at the cluster. Your own kubeconfig is unchanged.
  export KUBECONFIG='$KUBECONFIG'
  kubectl describe federatedjob digits
  kubectl get pods
END
if [ "$cluster" = "$own_cluster" ]; then
  printf 'To remove everything:\n  kind delete cluster --name %s\n' "$cluster"
else
  printf 'Then, to remove the job and the operator from your cluster:\n  %s\n  %s\n' \
    "kubectl delete namespace $namespace" 'helm uninstall fedjob --namespace fedjob-system'
fi

phase=$(kubectl get "$job" --output jsonpath='{.status.phase}')
[ "$phase" = Complete ] || fail "the job is not complete: $(kubectl get "$job" --output jsonpath='{.status.reason}: {.status.message}')"
