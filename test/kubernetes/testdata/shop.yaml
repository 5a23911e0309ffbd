apiVersion: apps/v1
kind: Deployment
metadata:
  name: shop
  labels:
    logd.io/sidecar: "true"
spec:
  selector:
    matchLabels:
      app: shop
  template:
    metadata:
      labels:
        app: shop
    spec:
      volumes:
        - {name: tmp, emptyDir: {}}
      containers:
        - name: shop
          image: logd:dev
          command: [pod, produce]
          volumeMounts: [{name: tmp, mountPath: /tmp}]
