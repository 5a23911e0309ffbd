# The same as workload.yaml, at the path where a CronJob has its pod.
apiVersion: batch/v1
kind: CronJob
metadata:
  name: any
spec:
  jobTemplate:
    spec:
      template:
        spec:
          initContainers:
            - name: logproxy
              env:
                - {name: LOGPROXY_KAFKA_LISTEN, value: "127.0.0.1:9092"}
