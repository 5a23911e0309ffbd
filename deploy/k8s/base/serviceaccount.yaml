# A node never calls the Kubernetes API, so it needs no token or role.
apiVersion: v1
kind: ServiceAccount
metadata:
  name: logd
automountServiceAccountToken: false
