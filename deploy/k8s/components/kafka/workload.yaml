# kustomization.yaml selects the targets, whatever their kind and name.
apiVersion: apps/v1
kind: Deployment
metadata:
  name: any
spec:
  template:
    spec:
      initContainers:
        - name: logproxy
          env:
            - {name: LOGPROXY_KAFKA_LISTEN, value: "127.0.0.1:9092"}
