# Two claims with made-up scans for job.yaml, and a Job that fills them. Half of the scans have a bright spot.
apiVersion: v1
kind: PersistentVolumeClaim
metadata: {name: north-scans}
spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 64Mi}}}
---
apiVersion: v1
kind: PersistentVolumeClaim
metadata: {name: south-scans}
spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 64Mi}}}
---
apiVersion: batch/v1
kind: Job
metadata: {name: make-scans}
spec:
  template:
    spec:
      restartPolicy: Never
      securityContext: {runAsNonRoot: true, fsGroup: 10001, seccompProfile: {type: RuntimeDefault}}
      containers:
      - name: make
        image: fedjob.invalid/client:0.7.0
        securityContext: {allowPrivilegeEscalation: false, capabilities: {drop: [ALL]}}
        command:
        - python
        - -c
        - |
          import numpy as np
          random = np.random.default_rng(0)
          for file, count in {"north/train": 256, "north/test": 64, "south/train": 512, "south/test": 128}.items():
              labels = random.integers(2, size=count)
              scans = random.normal(size=(count, 1, 16, 16)).astype("float32")
              for scan, row, column in zip(np.flatnonzero(labels), *random.integers(13, size=(2, count))):
                  scans[scan, 0, row : row + 3, column : column + 3] += 2
              np.savez(f"/mnt/{file}.npz", scans=scans, labels=labels)
        volumeMounts:
        - {name: north, mountPath: /mnt/north}
        - {name: south, mountPath: /mnt/south}
      volumes:
      - {name: north, persistentVolumeClaim: {claimName: north-scans}}
      - {name: south, persistentVolumeClaim: {claimName: south-scans}}
