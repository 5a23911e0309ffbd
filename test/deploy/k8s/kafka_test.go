package k8s_test

import (
	"slices"
	"testing"

	"github.com/stretchr/testify/require"
	appsv1 "k8s.io/api/apps/v1"
	batchv1 "k8s.io/api/batch/v1"
	corev1 "k8s.io/api/core/v1"
)

func TestOneSettingOpensASidecarToKafka(t *testing.T) {
	fromHelm, err := userChart(t, "logproxy: {kafka: true}")
	require.NoError(t, err)
	r := userKustomization(t, "resources: [deployment.yaml]\ncomponents: [deploy/k8s/components/sidecar, deploy/k8s/components/kafka]")
	for _, p := range []pod{
		fromHelm,
		{spec: objectNamed[*appsv1.Deployment](t, r, "shop").Spec.Template.Spec},
		{spec: objectNamed[*batchv1.CronJob](t, r, "shop").Spec.JobTemplate.Spec.Template.Spec},
	} {
		require.Equal(t, []string{"127.0.0.1:9092"}, p.load(t, p.agent(t)).proxy.Kafka.Listen)
		require.Len(t, p.agent(t).Ports, 3)
	}
	require.Len(t, objectNamed[*appsv1.Deployment](t, r, "other").Spec.Template.Spec.InitContainers, 1)
}

func TestOneSettingOpensTheGatewayToKafka(t *testing.T) {
	kustomized := userKustomization(t, "namespace: storage\nresources: [deploy/k8s/overlays/production]\ncomponents: [deploy/k8s/components/kafka]")
	for _, r := range []rendering{kustomized, rendered(t, "helm, cert-manager")} {
		all := pods(r)
		gateway := all[slices.IndexFunc(all, func(p pod) bool { return p.meta.Labels["app.kubernetes.io/component"] == "gateway" })]
		require.Equal(t, []string{":9092=logd-gateway.storage.svc:9092"}, gateway.load(t, gateway.agent(t)).proxy.Kafka.Listen)
		require.Len(t, gateway.agent(t).Ports, 5)

		served := objectNamed[*corev1.Service](t, r, "logd-gateway").Spec.Ports[1]
		target, _ := gateway.port(served.TargetPort.StrVal)
		require.EqualValues(t, 9092, served.Port)
		require.EqualValues(t, 9092, target.ContainerPort)
		require.True(t, isAllowed(t, r, side{namespace: "apps"}, gateway.side(), 9092, corev1.ProtocolTCP))
	}
}

func TestTurningKafkaOnChangesNoNode(t *testing.T) {
	const production = "resources: [deploy/k8s/overlays/production]\n"
	before := userKustomization(t, production)
	after := userKustomization(t, production+"components: [deploy/k8s/components/kafka]")
	require.Equal(t, objectNamed[*appsv1.StatefulSet](t, before, "logd"), objectNamed[*appsv1.StatefulSet](t, after, "logd"))
}
