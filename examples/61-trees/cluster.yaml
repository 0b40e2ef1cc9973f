# The job of job.yaml on a cluster, with secure aggregation. It builds the same trees.
#   cd examples/61-trees && python make_data.py
#   for bank in north south west; do kubectl create configmap loans-$bank --from-file $bank.csv; done
#   kubectl apply -f cluster.yaml
#   fedjob watch loans && fedjob report loans
# A ConfigMap holds at most 1 MiB, so real tables belong on volumes or in an object store.
apiVersion: fedjob.dev/v1alpha1
kind: FederatedJob
metadata: {name: loans}
spec:
  rounds: 100
  model:
    name: trees
    parameters: {depth: 4, learningRate: 0.1}
  data:
    name: table
    parameters: {label: Defaulted, classes: ["no", "yes"]}
  clientGroups:
  - name: north
    replicas: 1
    data: {path: /tables/north.csv}
    template:
      spec:
        containers: [{name: client, volumeMounts: [{name: table, mountPath: /tables}]}]
        volumes: [{name: table, configMap: {name: loans-north}}]
  - name: south
    replicas: 1
    data: {path: /tables/south.csv}
    template:
      spec:
        containers: [{name: client, volumeMounts: [{name: table, mountPath: /tables}]}]
        volumes: [{name: table, configMap: {name: loans-south}}]
  - name: west
    replicas: 1
    data: {path: /tables/west.csv}
    template:
      spec:
        containers: [{name: client, volumeMounts: [{name: table, mountPath: /tables}]}]
        volumes: [{name: table, configMap: {name: loans-west}}]
  objective: {metric: loss, mode: Min}
  stop: {patienceRounds: 20}
  privacy:
    secureAggregation: {}
    columns:                    # with secure aggregation, no bank tells its columns
    - {name: Age}
    - {name: Income}
    - {name: Amount}
    - {name: Purpose, categories: [car, education, furniture, holiday, house]}
    - {name: Housing, categories: [owned, rented]}
    - {name: Score}
