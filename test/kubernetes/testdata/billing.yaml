apiVersion: apps/v1
kind: Deployment
metadata:
  name: billing
  labels:
    logd.io/sidecar: "true"
spec:
  replicas: 2
  selector:
    matchLabels:
      app: billing
  template:
    metadata:
      labels:
        app: billing
    spec:
      volumes:
        - {name: alice, secret: {secretName: alice}}
      containers:
        - name: billing
          image: logd:dev
          command: [pod, bill]
          volumeMounts: [{name: alice, mountPath: /alice}]
