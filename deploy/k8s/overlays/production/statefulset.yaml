apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: logd
spec:
  template:
    spec:
      topologySpreadConstraints:
        - topologyKey: topology.kubernetes.io/zone
          maxSkew: 1
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels:
              app.kubernetes.io/name: logd
              app.kubernetes.io/component: storage
      containers:
        - name: logd
          resources:
            requests:
              cpu: "2"
              memory: 4Gi
            limits:
              memory: 4Gi
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        # A class on fast disks, with WaitForFirstConsumer.
        storageClassName: fast
        accessModes: [ReadWriteOnce]
        resources:
          requests:
            storage: 100Gi
