# The gateway advertises its Service, since its certificate has that name.
apiVersion: apps/v1
kind: Deployment
metadata:
  name: logd-gateway
spec:
  template:
    spec:
      containers:
        - name: logproxy
          env:
            - {name: POD_NAMESPACE, valueFrom: {fieldRef: {fieldPath: metadata.namespace}}}
            - {name: LOGPROXY_KAFKA_LISTEN, value: ":9092=logd-gateway.$(POD_NAMESPACE).svc:9092"}
