package k8s_test

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"helm.sh/helm/v4/pkg/chart/common"
	chartutil "helm.sh/helm/v4/pkg/chart/common/util"
	"helm.sh/helm/v4/pkg/strvals"
	corev1 "k8s.io/api/core/v1"
	sigsyaml "sigs.k8s.io/yaml"

	"github.com/logd-io/logd/test/deploy/program"
)

// kubectl and helm stand in for the tools in the commands of a page. They are this test's own binary under
// those names. They know only the forms that the page uses, and take the same files as the tools. They keep the
// cluster's state in the folder $CLUSTER: Secrets as <namespace>/<name>/<key>, and the applied objects.

func kubectl(args []string) error {
	cluster := os.Getenv("CLUSTER")
	namespace := "default"
	if len(args) > 1 && args[0] == "-n" {
		namespace, args = args[1], args[2:]
	}
	namespaceDir := filepath.Join(cluster, namespace)
	if _, err := os.Stat(namespaceDir); err != nil {
		return fmt.Errorf("namespace %s: %w", namespace, err)
	}
	is := func(words ...string) bool { return len(args) >= len(words) && slices.Equal(args[:len(words)], words) }
	switch {
	case is("create", "namespace") && len(args) == 3:
		return os.Mkdir(filepath.Join(cluster, args[2]), 0o700)
	case is("create", "secret", "generic") && len(args) > 4:
		return createSecret(filepath.Join(namespaceDir, args[3]), args[4:])
	case is("apply", "-f", "-") && len(args) == 3:
		return applySecrets(cluster, os.Stdin)
	case is("apply", "-k") && len(args) == 3:
		text, err := kustomize(args[2])
		if err != nil {
			return err
		}
		return apply(cluster, namespace, text)
	case is("rollout", "status") && len(args) == 3, is("rollout", "restart") && len(args) == 3:
		return checkApplied(namespaceDir, args[2])
	case is("wait", "--for=condition=complete"), is("logs") && len(args) == 2:
		return checkApplied(namespaceDir, args[len(args)-1])
	case is("get"), is("annotate"), is("delete"): // these are about what Kubernetes itself creates, so only test/kubernetes checks them
		return nil
	case is("exec") && len(args) > 3 && args[2] == "--":
		if err := checkApplied(namespaceDir, statefulSetOf(args[1])); err != nil {
			return err
		}
		_, _, err := program.In(os.Getenv("PROGRAMS")).Check(args[3:])
		return err
	case is("port-forward") && len(args) == 3:
		_, port, _ := strings.Cut(args[2], ":")
		text, err := os.ReadFile(filepath.Join(namespaceDir, ".applied", statefulSetOf(args[1])))
		if err != nil {
			return err
		}
		if !regexp.MustCompile(`(?m)^[ -]*(containerPort|port): ` + regexp.QuoteMeta(port) + `$`).Match(text) {
			return fmt.Errorf("%s has no port %s", args[1], port)
		}
		return nil
	}
	return fmt.Errorf("the stand-in does not support %q", args)
}

// statefulSetOf returns the StatefulSet of a pod named pod/x-0 or x-0. It returns the names of other kinds unchanged.
func statefulSetOf(pod string) string {
	name, is := strings.CutPrefix(pod, "pod/")
	if !is && strings.Contains(pod, "/") {
		return pod
	}
	return "statefulset/" + name[:max(strings.LastIndex(name, "-"), 0)]
}

// applySecrets stores the Namespaces and Secrets of a manifest.
func applySecrets(cluster string, manifest io.Reader) error {
	text, err := io.ReadAll(manifest)
	if err != nil {
		return err
	}
	for doc := range bytes.SplitSeq(text, []byte("\n---\n")) {
		var s corev1.Secret
		if err := sigsyaml.UnmarshalStrict(doc, &s); err != nil {
			return err
		}
		if s.Kind != "Namespace" && s.Kind != "Secret" {
			return fmt.Errorf("only Namespaces and Secrets are expected, not %q", s.Kind)
		}
		dir := filepath.Join(cluster, s.Namespace, s.Name)
		if err := os.Mkdir(dir, 0o700); err != nil && !errors.Is(err, os.ErrExist) {
			return err
		}
		for key, value := range s.Data {
			if err := os.WriteFile(filepath.Join(dir, key), value, 0o600); err != nil {
				return err
			}
		}
	}
	return nil
}

// createSecret makes a Secret from one or more flags --from-file=[key=]path. If a path is a folder, it adds each file
// in it.
func createSecret(dir string, flags []string) error {
	if err := os.Mkdir(dir, 0o700); err != nil {
		return err
	}
	for _, f := range flags {
		source, ok := strings.CutPrefix(f, "--from-file=")
		if !ok {
			return fmt.Errorf("%s: only --from-file is expected", f)
		}
		key, path, ok := strings.Cut(source, "=")
		if !ok {
			key, path = filepath.Base(source), source
		}
		if info, err := os.Stat(path); err == nil && info.IsDir() && !ok {
			if err := os.CopyFS(dir, os.DirFS(path)); err != nil {
				return err
			}
			continue
		}
		data, err := os.ReadFile(path)
		if err != nil {
			return err
		}
		if err := os.WriteFile(filepath.Join(dir, key), data, 0o600); err != nil {
			return err
		}
	}
	return nil
}

// apply records the objects of a manifest by namespace, kind and name. Every Secret that a pod mounts must exist
// already, unless a Certificate creates it.
func apply(cluster, namespace string, text []byte) error {
	var needed, made []string
	for doc := range bytes.SplitSeq(text, []byte("\n---\n")) {
		var o struct {
			Kind     string
			Metadata struct{ Name, Namespace string }
			Spec     struct {
				SecretName string
				Volumes    []corev1.Volume
				Template   corev1.PodTemplateSpec
			}
		}
		if err := sigsyaml.Unmarshal(doc, &o); err != nil {
			return err
		}
		if o.Kind == "" || o.Kind == "Namespace" {
			continue
		}
		if o.Metadata.Namespace == "" {
			o.Metadata.Namespace = namespace
		}
		namespaceDir := filepath.Join(cluster, o.Metadata.Namespace)
		if o.Kind == "Certificate" {
			made = append(made, filepath.Join(namespaceDir, o.Spec.SecretName))
		}
		for _, v := range slices.Concat(o.Spec.Volumes, o.Spec.Template.Spec.Volumes) {
			if v.Secret != nil {
				needed = append(needed, filepath.Join(namespaceDir, v.Secret.SecretName))
			}
			if v.Projected != nil {
				for _, s := range v.Projected.Sources {
					needed = append(needed, filepath.Join(namespaceDir, s.Secret.Name))
				}
			}
		}
		at := filepath.Join(namespaceDir, ".applied", strings.ToLower(o.Kind))
		if err := os.MkdirAll(at, 0o700); err != nil {
			return err
		}
		if err := os.WriteFile(filepath.Join(at, o.Metadata.Name), doc, 0o600); err != nil {
			return err
		}
	}
	for _, secret := range needed {
		if _, err := os.Stat(secret); err != nil && !slices.Contains(made, secret) {
			return fmt.Errorf("a pod mounts a missing Secret: %w", err)
		}
	}
	return nil
}

// checkApplied returns an error unless kind/name was applied.
func checkApplied(namespaceDir, kindAndName string) error {
	_, err := os.Stat(filepath.Join(namespaceDir, ".applied", kindAndName))
	return err
}

// helmCommand is the stand-in for helm. Each command names its namespace with -n.
func helmCommand(args []string) error {
	n := slices.Index(args, "-n")
	if n < 2 || n == len(args)-1 {
		return fmt.Errorf("the stand-in does not support %q", args)
	}
	namespace := args[n+1]
	switch {
	case n == 3 && (args[0] == "install" || args[0] == "upgrade"):
		return helmInstall(args[1], args[2], namespace, args[n+2:])
	case n == 3 && args[0] == "get" && args[1] == "values":
		text, err := os.ReadFile(valuesFile(args[2], namespace))
		fmt.Print(string(text))
		return err
	case n == 2 && args[0] == "test":
		return checkApplied(filepath.Join(os.Getenv("CLUSTER"), namespace), "pod/"+args[1]+"-test")
	case n == 2 && args[0] == "uninstall":
		return os.Remove(valuesFile(args[1], namespace))
	}
	return fmt.Errorf("the stand-in does not support %q", args)
}

func valuesFile(release, namespace string) string {
	return filepath.Join(os.Getenv("CLUSTER"), namespace, "."+release+".yaml")
}

func helmInstall(release, chart, namespace string, args []string) error {
	real, err := filepath.EvalSymlinks(chart)
	if err != nil {
		return err
	}
	if filepath.Base(real) != filepath.Base(chartDir) {
		return fmt.Errorf("%s is not the chart", chart)
	}
	values := map[string]any{}
	for ; len(args) > 0; args = args[1:] {
		switch {
		case args[0] == "--wait":
		case args[0] == "--reuse-values":
			values, err = common.ReadValuesFile(valuesFile(release, namespace))
			if err != nil {
				return err
			}
		case len(args) > 1 && args[0] == "--set":
			if err := strvals.ParseInto(args[1], values); err != nil {
				return err
			}
			args = args[1:]
		case len(args) > 1 && args[0] == "--set-file":
			read := func(path []rune) (any, error) {
				text, err := os.ReadFile(string(path))
				return string(text), err
			}
			if err := strvals.ParseIntoFile(args[1], values, read); err != nil {
				return err
			}
			args = args[1:]
		case len(args) > 1 && args[0] == "-f":
			more, err := common.ReadValuesFile(args[1])
			if err != nil {
				return err
			}
			values = chartutil.CoalesceTables(values, more)
			args = args[1:]
		default:
			return fmt.Errorf("helm: the stand-in does not support %s", args[0])
		}
	}
	saved, err := sigsyaml.Marshal(values)
	if err != nil {
		return err
	}
	if err := os.WriteFile(valuesFile(release, namespace), saved, 0o600); err != nil {
		return err
	}
	files, err := template(values, release, namespace)
	if err != nil {
		return err
	}
	var all bytes.Buffer
	for name, text := range files {
		if strings.HasSuffix(name, ".yaml") {
			all.WriteString(text + "\n---\n")
		}
	}
	return apply(os.Getenv("CLUSTER"), namespace, all.Bytes())
}
