package kubernetes_test

import (
	"errors"
	"fmt"
	"os"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/replica/store/bucket/s3/s3test"
	"github.com/logd-io/logd/internal/testutil"
	"github.com/logd-io/logd/internal/testutil/suite"
)

const production = "deploy/k8s/overlays/production/"

// The steps form the life of one cluster, so each begins with what all earlier ones have left.
//
//docs:run docs/ops/kubernetes.md kubernetes, helm, kustomize
func TestSystemTheManual(t *testing.T) {
	suite.Join(t, "kubernetes")
	bin, image := build(t)
	for _, tool := range []string{"helm", "kustomize"} {
		t.Run(tool, func(t *testing.T) {
			o := &operator{tool: tool, page: readPage(t)}
			if kubeconfig := os.Getenv("LOGD_TEST_KUBECONFIG"); kubeconfig != "" {
				o.workstation = borrowCluster(t, bin, image, kubeconfig)
			} else {
				t.Parallel()
				o.workstation = startCluster(t, bin, image, 5)
			}
			defer o.explain()

			o.install()
			o.startPrograms()
			o.withKafkaGroup(o.restart)
			if testing.Short() {
				return
			}
			o.loseVolume()
			o.enlargeVolumes()
			o.scaleUp()
			o.scaleDown()
			o.scaleUp()
			o.rotateSecrets()
			o.reinstall()
			o.addBucket()
			o.restore()
			o.play("Delete everything")
			o.requireAllPlayed()
		})
	}
}

func (o *operator) install() {
	if o.tool == "helm" {
		require.Regexp(o.t, `^v4\.`, o.run("helm version --short"))
		require.Contains(o.t, o.play("Install with Helm"), "hello from helm test")
		o.run("helm test logd -n logd") // now with the policy
	} else {
		o.edit(production+"statefulset.yaml", `cpu: "2"`, "cpu: 500m")
		o.edit(production+"statefulset.yaml", "memory: 4Gi", "memory: 1Gi")
		o.edit(production+"statefulset.yaml", "storageClassName: fast", "")
		o.play("Install with kustomize")
	}
	o.checkNodes(3)

	before := o.keptObjects()
	_, err := o.try("logd kubernetes secrets -out elsewhere | kubectl apply -f -")
	require.ErrorContains(o.t, err, "immutable")
	require.Equal(o.t, before, o.keptObjects(), "the Secrets of another folder replace none")
}

// keptObjects describes the claims and the Secrets, which only the operator may delete.
func (o *operator) keptObjects() string {
	return o.run("kubectl -n logd get pvc,secret -l '!owner' -o custom-columns=:.metadata.uid,:.metadata.deletionTimestamp,:.data")
}

// containers changes when a node restarts.
func (o *operator) containers() string {
	return o.run(nodePods + "-o 'jsonpath={..containerID}'")
}

func (o *operator) startPrograms() {
	before := o.containers()
	require.Contains(o.t, o.play("Examples"), `"hello"`, "the Job prints the record")
	o.run("kubectl -n logd rollout status deployment/logd-gateway")
	require.Contains(o.t, o.play("The gateway"), "hello")
	o.play("Open the admin page")
	o.play("Add an application")
	o.play("Permissions")
	o.deploy("shop", false)
	o.checkAfterOutage(3) // the nodes get the new policy at different times
	require.Equal(o.t, before, o.containers())
}

// deploy starts a Deployment of testdata, with the sidecar that the page gives to shop.
func (o *operator) deploy(name string, hasKafka bool) {
	deployment := testutil.ReadFile(o.t, "testdata/"+name+".yaml")
	if o.tool == "helm" {
		head, _, _ := strings.Cut(deployment, "  template:\n")
		_, tail, _ := strings.Cut(deployment, "      volumes:\n")
		o.write(name+"/Chart.yaml", "apiVersion: v2\nname: "+name+"\nversion: 1.0.0\n"+o.yaml("chart"))
		o.write(name+"/values.yaml", o.yaml("values"))
		o.write(name+"/templates/app.yaml", head+o.yaml("template")+tail)
		o.edit(name+"/templates/app.yaml", "      labels:\n", "      labels:\n        app: "+name+"\n")
		o.run(fmt.Sprintf("helm dependency update --skip-refresh %s && helm install %[1]s ./%[1]s -n apps --set logproxy.kafka=%t", name, hasKafka))
	} else {
		o.write("deployment.yaml", deployment)
		o.write("kustomization.yaml", o.yaml("kustomization")+o.yaml("patch"))
		o.edit("kustomization.yaml", "{name: shop}", "{name: "+name+"}")
		if hasKafka {
			o.edit("kustomization.yaml", "images:", "  - deploy/k8s/components/kafka\nimages:")
		}
		o.run("kubectl -n apps apply -k .")
	}
	o.run("kubectl -n apps rollout status deployment/" + name)
}

func (o *operator) restart() {
	before := o.containers()
	o.play("Change the deployment")
	require.NotEqual(o.t, before, o.containers())
	o.check(3)
}

// A pod cannot reach a local volume on a cordoned machine, just as if that machine were gone.
func (o *operator) loseVolume() {
	id := regexp.MustCompile(`logd-1\.[0-9a-f]{8}`).FindString(o.run("logd operator raft list-peers"))
	machine := o.run("kubectl -n logd get pod logd-1 -o 'jsonpath={.spec.nodeName}'")
	o.run("kubectl cordon " + machine)
	defer o.run("kubectl uncordon " + machine)
	o.run("kubectl -n logd delete pod logd-1 --now")
	o.connect()
	o.play("Replace a lost volume", "logd-1.1a2b3c4d", id)
	o.check(3)
	require.NotContains(o.t, o.run("logd operator raft list-peers"), id)
}

func (o *operator) enlargeVolumes() {
	before := o.keptObjects()
	o.edit(production+"statefulset.yaml", "100Gi", "200Gi")
	o.play("Enlarge the volumes")
	o.check(3)
	require.Equal(o.t, "200Gi 200Gi 200Gi 200Gi", o.run("kubectl -n logd get pvc,statefulset -o 'jsonpath={..requests.storage}'"))
	require.Equal(o.t, before, o.keptObjects())
}

const fiveNodes = "  - ../../components/five-nodes\n"

func (o *operator) scaleUp() {
	o.edit(production+"kustomization.yaml", "components:\n", "components:\n"+fiveNodes)
	o.play("Scale up")
	o.check(5)
	if o.tool == "helm" {
		_, err := o.try("helm upgrade logd deploy/helm/logd -n logd --reuse-values --set nodes.replicas=3")
		require.ErrorContains(o.t, err, "would still count for the majority")
	}
}

func (o *operator) scaleDown() {
	o.edit(production+"kustomization.yaml", fiveNodes, "")
	o.play("Scale down")
	o.check(3)
}

func (o *operator) rotateSecrets() {
	before := o.containers()
	o.play("Renew the certificates")
	o.check(5)

	o.play("Rotate the gossip key")
	o.check(5)

	// A sidecar that starts with the old key joins when its Secret is corrected, long before its startup probe gives up.
	o.run(`kubectl -n apps patch secret logproxy -p "{\"stringData\": {\"gossip.key\": \"$(cat old.key)\"}}"`)
	o.run("kubectl -n apps rollout restart deployment/tail")
	_, err := o.try("kubectl -n apps rollout status deployment/tail --timeout 15s")
	require.ErrorContains(o.t, err, "timed out")

	o.run("cp -r cluster/admin old-admin")
	o.play("Rotate the CA") // it corrects that Secret too
	o.run("kubectl -n apps rollout status deployment/tail")
	require.Regexp(o.t, `^[0 ]+$`, o.run("kubectl -n apps get pods -o 'jsonpath={..initContainerStatuses..restartCount}'"))
	o.await(func() error {
		o.connect()
		if _, err := o.try("logd servers -cert old-admin/admin.pem -key old-admin/admin-key.pem"); err == nil {
			return errors.New("the node accepts a certificate of the old CA")
		}
		return nil
	})
	o.check(5)
	require.Equal(o.t, before, o.containers())
}

func (o *operator) reinstall() {
	before := o.keptObjects()
	o.play("Uninstall")
	o.run("kubectl -n logd wait --for=delete pod -l app.kubernetes.io/component=storage --timeout 5m")
	require.Equal(o.t, before, o.keptObjects())
	o.play("Install again")
	o.checkAfterOutage(5)
}

func (o *operator) addBucket() {
	const endpoint = "http://store.store.svc:9000"
	const interval = `restore_point_interval = "5s"`
	o.write("store.yaml", testutil.ReadFile(o.t, "testdata/store.yaml"))
	o.run("kubectl apply -f store.yaml && kubectl -n store rollout status deployment/store")
	o.write("credentials", "[default]\naws_access_key_id = "+s3test.AccessKey+"\naws_secret_access_key = "+s3test.SecretKey+"\n")

	o.write("bucket.yaml", o.yaml("bucket")+"  endpoint: "+endpoint+"\nsettings: {extra: 'bucket { "+interval+" }'}\n")
	o.edit("deploy/k8s/overlays/bucket/s3.hcl", `"https://s3.example.net"`, `"`+endpoint+"\"\n"+interval)
	o.edit("deploy/k8s/overlays/bucket/networkpolicy.yaml", "port: 443", "port: 9000")
	for _, file := range []string{"bucket.yaml", "deploy/k8s/overlays/bucket/s3.hcl", "deploy/k8s/restore/kustomization.yaml"} {
		o.edit(file, "example-logs", s3test.Bucket)
	}
	o.play("A bucket")
	o.check(5)
}

// A restore promises only the records of its restore point, so the client pauses until a point has them all.
func (o *operator) restore() {
	type bucket struct {
		Point time.Time `json:"restore_point"`
	}
	o.run(client + "pause")
	paused := time.Now()
	o.await(func() error {
		o.run("logd produce later") // an idle cluster makes no further point
		got, err := query[bucket](o.workstation, "kubectl -n logd exec logd-0 -- logd bucket check -config /etc/logd/config -format json")
		if err == nil && !got.Point.After(paused) {
			return fmt.Errorf("the restore point is of %v", got.Point)
		}
		return err
	})
	o.play("Restore from the bucket", "example-logs", s3test.Bucket)
	o.run(client + "resume")
	o.checkAfterOutage(5) // nobody but Kubernetes restarts the sidecar and the gateway
}
