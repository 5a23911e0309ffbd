# A connection stays with one proxy. New connections go to ready proxies.
apiVersion: v1
kind: Service
metadata:
  name: logd-gateway
spec:
  selector:
    app.kubernetes.io/name: logproxy
    app.kubernetes.io/component: gateway
  ports:
    - name: log
      port: 8410
      targetPort: log
