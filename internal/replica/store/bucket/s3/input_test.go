package s3

import (
	"fmt"
	"math/rand/v2"
	"path/filepath"
	"strings"
	"testing"

	"github.com/minio/minio-go/v7/pkg/credentials"
	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/testutil"
)

const plainFile = "aws_access_key_id = id\naws_secret_access_key = hush/+#=\n"

func TestSpellingsOfCredentials(t *testing.T) {
	random, file := rand.New(rand.NewPCG(1, 2)), filepath.Join(t.TempDir(), "credentials")
	pick := func(of ...string) string { return of[random.IntN(len(of))] }
	line := func(name, value string) string {
		quote := pick("", `"`, "'")
		return pick("", "\t", "export ", "SET ", "$Env:", "# "+name+"=old\n") + pick(name, strings.ToLower(name)) + pick("=", " = ", ": ", "\u00a0=\u00a0") +
			quote + value + quote + pick("\n", " \n\n", " # note\n", "\nregion = x\n")
	}
	for range 100 {
		text := pick("", "\ufeff") + pick("", "[default]\n", "[profile only] ; note\n", "[other]\naws_session_token=t\n[ default ]\n") +
			line(idName, "id") + line(secretName, "hush/+#=")
		testutil.ReplaceFile(t, file, strings.ReplaceAll(text, "\n", pick("\n", "\r\n", "\r")))
		got, err := readCredentials(file)
		require.NoError(t, err, text)
		require.Equal(t, credentials.Value{AccessKeyID: "id", SecretAccessKey: "hush/+#="}, got, text)
	}
}

func TestProfilesAndMistakes(t *testing.T) {
	const two = "[a]\n" + plainFile + "[b]\n" + plainFile + "aws_session_token = of-b"
	for _, c := range []struct{ text, profile, want string }{
		{two, "b", "of-b"},
		{plainFile + "aws_session_token = plain", "b", "plain"},
		{two, "", `set AWS_PROFILE to one of ["a" "b"]`},
		{"[default]\n" + plainFile, "b", `the profile "b" has no key`},
		{"[default]\nrole_arn = r\nsource_profile = a\n[a]\n" + plainFile, "", `"default" has role_arn`},
		{"[default]\ncredential_process = get hush\n[a]\n" + plainFile, "", "has credential_process"},
		{"[default]\nsso_session = s\n[a]\n" + plainFile, "", "has sso_session"},
		{"[default]\nrole_arn = r\n" + plainFile, "", "has role_arn"},
		{plainFile + "[profile b]\nRole_ARN=r", "b", `"b" has role_arn`},
		{"[b]\nrole_arn = r\n[a]\n" + plainFile, "", "set AWS_PROFILE"},
		{"[default]\nrole_arn = r\n" + two, "b", "of-b"},
		{"[default]\nregion = r\n[a]\n" + plainFile + "aws_session_token = only", "", "only"},
		{plainFile + "credential_process = get\naws_session_token = its-own", "", "its-own"},
		{"id:hush", "", "AWS_ACCESS_KEY_ID is missing"},
		{plainFile + "aws_secret_access_key = hush2", "", "line 3 sets AWS_SECRET_ACCESS_KEY again"},
		{plainFile + "aws_session_token = hush hush", "", "copy it again"},
	} {
		v, err := parseCredentials(c.text, c.profile)
		require.Contains(t, fmt.Sprint(v.SessionToken, err), c.want)
		require.NotContains(t, fmt.Sprint(err), "hush")
	}
}

func FuzzCredentials(f *testing.F) {
	f.Add("[a]\n"+plainFile+"export AWS_SESSION_TOKEN='t' # note", "a")
	f.Fuzz(func(t *testing.T, text, profile string) {
		if v, err := parseCredentials(text, profile); err == nil {
			again, err := parseCredentials(fmt.Sprintf("%s=\"%s\"\n%s=\"%s\"\n%s=\"%s\"", idName, v.AccessKeyID, secretName, v.SecretAccessKey, sessionName, v.SessionToken), "")
			require.NoError(t, err)
			require.Equal(t, v, again)
		}
	})
}

func TestLocations(t *testing.T) {
	for _, c := range []struct{ url, endpoint, region, want string }{
		{"s3://logs", "", "", "s3://logs https://logs.s3.us-east-1.amazonaws.com/ us-east-1"},
		{" S3://logs//a/b/\n", "", "cn-north-1", "s3://logs/a/b https://logs.s3.cn-north-1.amazonaws.com.cn/ "},
		{"my.logs/a", "s3.amazonaws.com", "eu-west-1", "s3://my.logs/a https://s3.eu-west-1.amazonaws.com/my.logs/ "},
		{"s3://logs/", "https://logs.s3.eu-west-1.amazonaws.com:443/", "", "s3://logs https://logs.s3.eu-west-1.amazonaws.com/ eu-west-1"},
		{"s3://logs", "Store:9000", "", " https://store:9000/logs/ "},
		{"s3://logs", "HTTP://[::1]:9000/logs/", "", " http://[::1]:9000/logs/ "},
		{"s3://logs", "https://logs.fra1.digitaloceanspaces.com", "", " https://fra1.digitaloceanspaces.com/logs/ "},
		{"s3://logs", "logs.storage.googleapis.com", "", " https://logs.storage.googleapis.com/ "},
		{"gs://logs", "", "", "set the endpoint https://storage.googleapis.com"},
		{"b2://logs", "", "", "B2 cannot work"},
		{"az://logs", "", "", "Azure Blob Storage cannot work"},
		{"", "", "", "s3://name/prefix"},
		{"s3:///prefix", "", "", "with a name"},
		{"s3:/logs", "", "", "with a name"},
		{"https://store/logs", "", "", "belongs in the endpoint"},
		{"s3://logs/a/../b", "", "", "may misread"},
		{"s3://id:hush@logs", "", "", "credentials"},
		{"s3://logs", "https://id:hush@store", "", "credentials"},
		{"s3://logs", "store/browser", "", "without a path"},
		{"s3://logs", "", "Europe (Ireland)", "like eu-west-1"},
	} {
		l, err := Options{URL: c.url, Endpoint: c.endpoint, Region: c.region}.locate()
		got := l.URL() + " " + l.base.String() + " " + l.region
		if err != nil {
			got = err.Error()
		}
		require.Contains(t, got, c.want)
		require.NotContains(t, got, "hush")
	}
}

func TestAddressingStyles(t *testing.T) {
	for _, c := range []struct{ endpoint, style, want string }{
		{"", "path", "https://s3.us-east-1.amazonaws.com/logs/"},
		{"store", "auto", "https://store/logs/"},
		{"store:9000", " Virtual\n", "https://logs.store:9000/"},
		{"[::1]:9000", "virtual", "needs a host name"},
		{"store", "dns", "must be auto, path or virtual"},
	} {
		l, err := Options{URL: "s3://logs", Endpoint: c.endpoint, AddressingStyle: c.style}.locate()
		require.Contains(t, fmt.Sprint(l.base.String(), err), c.want)
	}
}

func TestEndpointVariables(t *testing.T) {
	endpoints := func(setting string) string {
		o := Options{URL: "s3://logs", Endpoint: setting, Region: "r"}
		l, err := o.locate()
		if err != nil {
			return err.Error()
		}
		return l.Endpoint() + " " + o.stsEndpoint(l.region)
	}
	const amazon = "https://s3.r.amazonaws.com https://sts.r.amazonaws.com"
	t.Setenv("AWS_ENDPOINT_URL", "http://all\r")
	require.Equal(t, "http://all http://all", endpoints(""))
	t.Setenv("AWS_ENDPOINT_URL_S3", "http://s3/")
	require.Equal(t, "http://s3 http://all", endpoints(""))
	t.Setenv("AWS_ENDPOINT_URL_S3", "ftp://s3")
	require.Contains(t, endpoints(""), "from AWS_ENDPOINT_URL_S3")
	require.Equal(t, amazon, endpoints("s3.amazonaws.com"))
	t.Setenv("AWS_IGNORE_CONFIGURED_ENDPOINT_URLS", "True")
	require.Equal(t, amazon, endpoints(""))
}

func FuzzLocation(f *testing.F) {
	f.Add("s3://logs/a b/", "http://store:9000/")
	f.Fuzz(func(t *testing.T, url, endpoint string) {
		if l, err := (Options{URL: url, Endpoint: endpoint}).locate(); err == nil {
			again, err := Options{URL: l.URL(), Endpoint: endpoint}.locate()
			require.NoError(t, err)
			require.Equal(t, l, again)
		}
	})
}
