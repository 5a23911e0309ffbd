package kubernetes_test

import (
	"errors"
	"fmt"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/testutil/suite"
)

const shopPrincipal = "spiffe://workloads.k8s/ns/apps/sa/shop"

// labelledShop takes the page's template of a pod.
const labelledShop = `apiVersion: apps/v1
kind: Deployment
metadata: {name: shop}
spec:
  selector: {matchLabels: {logd.io/sidecar: "true"}}
%s      containers: [{name: shop, image: "logd:dev", command: [pod, order]}]
`

const shopAnnotations = `      annotations:
        logd.io/kafka: "true"
        logd.io/memory: 512Mi
        logproxy.logd.io/log_format: text
        logd.io/processors: "4"
        logproxy.logd.io/deliver.billing.topic: orders
        logproxy.logd.io/deliver.billing.url: http://127.0.0.1:8080/
`

// readingJob takes its name, and the start of its pod's template.
const readingJob = `apiVersion: batch/v1
kind: Job
metadata: {name: %s, labels: {logd.io/sidecar: "true"}}
spec:
%s      serviceAccountName: shop
      restartPolicy: Never
      containers: [{name: read, image: "logd:dev", command: [logd, consume, -topic, orders, -from, earliest]}]
`

// The steps share one cluster of one machine.
//
//docs:run docs/ops/kubernetes.md enrolment
func TestSystemALabelAddsASidecarThatEnrols(t *testing.T) {
	suite.Join(t, "kubernetes")
	if os.Getenv("LOGD_TEST_KUBECONFIG") != "" {
		t.Skip("only a throw-away cluster is known to have admission policies and the usual issuer")
	}
	bin, image := build(t)
	o := &operator{workstation: startCluster(t, bin, image, 1), tool: "helm", enrols: true, page: readPage(t)}
	defer o.explain()

	o.play("Install with Helm", "image.tag=v0.7.0", "image.tag=v0.7.0,nodes.spread=none,nodes.cpu=50m,gateway.cpu=50m,gateway.replicas=1,enrolment.lifetime=30s")
	before := o.containers()
	o.startLabelledShop()
	o.refuseNamesake()
	o.enrolWithoutTheLabel()
	o.streamThroughRenewals()
	o.revokeShop()
	require.Equal(t, before, o.containers(), "no node has restarted")

	o.enrolAtAnOverlay()
}

func (o *operator) startLabelledShop() {
	o.write("shop.yaml", fmt.Sprintf(labelledShop, o.yaml("label")))
	o.edit("shop.yaml", "      labels:\n", shopAnnotations+"      labels:\n")
	o.play("A sidecar by one label")
	o.play("Permissions")
	o.awaitRule(shopPrincipal + " consume orders") // until then, some nodes would refuse the program, which does not retry
	o.run("kubectl create namespace apps && kubectl -n apps create serviceaccount shop && kubectl -n apps apply -f shop.yaml")
	o.awaitLog("-n apps deployment/shop -c shop", "record first\n")
	o.awaitLog("-n apps deployment/shop -c shop", "job first\n")
	require.Empty(o.t, o.run("kubectl -n apps get secrets -o name"))
	sidecar := o.run("kubectl -n apps get pods -o 'jsonpath={..initContainers[0]}'")
	require.Contains(o.t, sidecar, `"limits":{"memory":"512Mi"}`)
	require.Contains(o.t, sidecar, `"LOGPROXY_KAFKA_LISTEN"`)
	require.Contains(o.t, sidecar, `{"name":"GOMAXPROCS","value":"4"}`)
	require.Equal(o.t, 1, strings.Count(sidecar, "LOGPROXY_LOG_FORMAT"), "an annotation replaces the default")
}

// awaitRule waits until all three nodes allow a call. Each gets a changed ConfigMap at a time of its own, within about a minute.
func (o *operator) awaitRule(call string) {
	for i := range 3 {
		o.await(func() error {
			_, err := o.try(fmt.Sprintf("kubectl -n logd exec logd-%d -- logd acl check -config /etc/logd/config %s", i, call))
			return err
		})
		o.run(fmt.Sprintf("kubectl -n logd exec logd-%d -- logd reload", i))
	}
}

func (o *operator) awaitLog(container, text string) {
	o.t.Helper()
	o.await(func() error {
		log, err := o.try("kubectl logs " + container)
		if err == nil && !strings.Contains(log, text) {
			return fmt.Errorf("the log of %s lacks %q:\n%s", container, text, log)
		}
		return err
	})
}

// The same manifest in another namespace is another principal, which has no rules.
func (o *operator) refuseNamesake() {
	o.run("kubectl create namespace marketing && kubectl -n marketing create serviceaccount shop && kubectl -n marketing apply -f shop.yaml")
	o.awaitLog("-n marketing deployment/shop -c logproxy", "spiffe://workloads.k8s/ns/marketing/sa/shop")
	require.Equal(o.t, "Pending", o.run("kubectl -n marketing get pods -o 'jsonpath={..status.phase}'"))
	o.run("kubectl -n marketing delete deployment/shop")
}

func (o *operator) enrolWithoutTheLabel() {
	o.run("kubectl -n apps create configmap logd-ca --from-file=cluster/ca/ca.pem")
	o.write("reader/Chart.yaml", "apiVersion: v2\nname: reader\nversion: 1.0.0\n"+o.yaml("chart"))
	o.write("reader/values.yaml", o.yaml("values")+"  enrol: true\n")
	o.write("reader/templates/job.yaml", fmt.Sprintf(readingJob, "library", o.yaml("template")))
	o.run("helm dependency update --skip-refresh reader && helm install reader ./reader -n apps")
	o.readWithComponent("component")
	o.run("kubectl -n apps wait --for=condition=complete --timeout=5m job/library")
	require.Contains(o.t, o.run("kubectl -n apps logs job/library -c read"), "first")
	require.Contains(o.t, o.run("kubectl -n apps logs job/component -c read"), "first")
}

// readWithComponent runs a Job until it is complete.
func (o *operator) readWithComponent(job string) {
	o.write("deployment.yaml", fmt.Sprintf(readingJob, job, "  template:\n    spec:\n"))
	o.write("kustomization.yaml", strings.Replace(o.yaml("kustomization"), "components/sidecar", "components/sidecar-enrol", 1))
	o.run("kubectl -n apps apply -k . && kubectl -n apps wait --for=condition=complete --timeout=5m job/" + job)
}

// certificateExpiry returns when the certificate of shop's sidecar expires.
func (o *operator) certificateExpiry() string {
	pod := o.run("kubectl -n apps get pods -l logd.io/sidecar -o 'jsonpath={.items[0].metadata.name}'")
	return o.run("kubectl get --raw /api/v1/namespaces/apps/pods/" + pod + ":8412/proxy/metrics | grep '^logd_tls_not_after_seconds'")
}

func (o *operator) streamThroughRenewals() {
	for i := range 3 {
		before := o.certificateExpiry()
		o.await(func() error {
			if o.certificateExpiry() == before {
				return errors.New("the sidecar has not renewed its certificate")
			}
			return nil
		})
		o.run(fmt.Sprintf("kubectl -n apps exec deployment/shop -c shop -- logd produce -topic orders renewal-%d", i))
	}
	o.awaitLog("-n apps deployment/shop -c shop", "record renewal-2\n")
	require.Equal(o.t, "record first\nrecord renewal-0\nrecord renewal-1\nrecord renewal-2\n", o.run("kubectl -n apps logs deployment/shop -c shop | grep ^record"))
	require.Equal(o.t, "0 0", o.run("kubectl -n apps get pods -l logd.io/sidecar -o 'jsonpath={..restartCount}'"))
}

func (o *operator) revokeShop() {
	o.play("End access")
	o.play("Permissions")
	began := time.Now()
	o.awaitLog("-n apps deployment/shop -c logproxy", "revoked")
	o.await(func() error {
		if o.run("kubectl -n apps get pods -l logd.io/sidecar -o 'jsonpath={..containerStatuses..terminated.exitCode}'") == "" {
			return errors.New("the stream of shop is open")
		}
		return nil
	})
	o.t.Logf("the stream ended after %v", time.Since(began).Round(time.Second))
	_, err := o.try("kubectl -n apps exec deployment/shop -c logproxy -- logd produce -timeout 15s -topic orders late")
	require.Error(o.t, err)
	o.connect()
	require.NotContains(o.t, o.run("logd consume -topic orders -from earliest"), "late")
}

// enrolAtAnOverlay replaces the release with the overlay dev, which takes over its volumes.
func (o *operator) enrolAtAnOverlay() {
	const dev = "deploy/k8s/overlays/dev"
	o.run("kubectl -n apps delete deployment/shop && helm uninstall logd -n logd --wait --cascade foreground")
	o.write("deploy/k8s/base/revoked", "")
	o.edit(dev+"/kustomization.yaml", "namespace: logd-dev", "namespace: logd")
	o.edit(dev+"/kustomization.yaml", "patches:", "  - ../../components/enrolment\npatches:")
	o.run("kubectl apply -k " + dev)
	o.readWithComponent("overlay")
	require.Contains(o.t, o.run("kubectl -n apps logs job/overlay -c read"), "renewal-2")
}
