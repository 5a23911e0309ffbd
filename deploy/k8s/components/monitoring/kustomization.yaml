# Scrape targets and rules for the Prometheus operator (monitoring.coreos.com). Another
# component or overlay can add groups of rules to the PrometheusRule.
apiVersion: kustomize.config.k8s.io/v1alpha1
kind: Component
resources:
  - servicemonitor.yaml
  - podmonitor.yaml
  - prometheusrule.yaml
labels:
  - pairs:
      app.kubernetes.io/part-of: logd
