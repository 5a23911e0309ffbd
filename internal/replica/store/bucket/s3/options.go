package s3

import (
	"cmp"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/url"
	"os"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/minio/minio-go/v7/pkg/s3utils"
	"github.com/prometheus/client_golang/prometheus"

	"github.com/logd-io/logd/internal/base/files"
	"github.com/logd-io/logd/internal/base/syntax"
)

// Options say where a store is, and how to authenticate to it.
type Options struct {
	URL             string // s3://name/prefix
	Endpoint        string // empty: AWS_ENDPOINT_URL_S3, AWS_ENDPOINT_URL or Amazon S3
	AddressingStyle string // auto, path or virtual; empty: auto
	KMSKey          string // empty: the bucket's default encryption
	Region          string // empty: that of an Amazon endpoint, AWS_REGION, AWS_DEFAULT_REGION or us-east-1
	CAFile          string // trusted besides the system's authorities; empty: AWS_CA_BUNDLE
	CredentialsFile string // empty: the AWS_* variables, then a web identity token
	MetadataService bool   // without other credentials, ask the instance's or container's service
	Registerer      prometheus.Registerer
}

// Validate checks the location and the name of the KMS key. Unlike Open, it needs no files or credentials.
func (o Options) Validate() error {
	if _, err := o.locate(); err != nil {
		return err
	}
	_, err := parseKMSKey(o.KMSKey)
	return err
}

type location struct {
	bucket, region string
	prefix         string  // empty, or ends with a slash
	base           url.URL // of the bucket; the path ends with a slash
	endpoint       string  // of the store, like https://host:port
	variable       string  // that has set the endpoint, if any
}

// Endpoint returns the store's address.
func (l location) Endpoint() string { return l.endpoint }

// origin returns a note for errors if the endpoint is not in the settings, where an operator would look for it.
func (l location) origin() string {
	if l.variable == "" {
		return ""
	}
	return " (the endpoint is from " + l.variable + ")"
}

// URL implements bucket.Store. All spellings of a location give the same.
func (l location) URL() string { return strings.TrimSuffix("s3://"+l.bucket+"/"+l.prefix, "/") }

var regionPattern = regexp.MustCompile(`^[\w.-]+$`)

func (o Options) locate() (l location, err error) {
	l.bucket, l.prefix, err = parseURL(files.Unquote(o.URL))
	if err != nil {
		return l, err
	}
	var endpoint string
	endpoint, l.variable = o.findEndpoint()
	l.base, err = parseEndpoint(endpoint, l.bucket)
	if err != nil {
		return l, fmt.Errorf("%w%s", err, l.origin())
	}
	l.region = cmp.Or(files.Unquote(o.Region), s3utils.GetRegionFromURL(l.base), env("AWS_REGION"), env("AWS_DEFAULT_REGION"), "us-east-1")
	if !regionPattern.MatchString(l.region) {
		return l, fmt.Errorf("the bucket's region %q is not valid; write it like eu-west-1", l.region)
	}
	if l.base.Host == globalHost {
		l.base.Host = amazonHost("s3", l.region)
	}
	l.endpoint = l.base.String()
	isVirtual, err := isVirtualHosted(o.AddressingStyle, l.base, l.bucket)
	if err != nil {
		return l, err
	}
	if isVirtual {
		l.base.Host = l.bucket + "." + l.base.Host
		l.base.Path = "/"
	} else {
		l.base.Path = "/" + l.bucket + "/"
	}
	return l, nil
}

func (o Options) usesEndpointVariables() bool {
	return files.Unquote(o.Endpoint) == "" && !strings.EqualFold(env("AWS_IGNORE_CONFIGURED_ENDPOINT_URLS"), "true")
}

// findEndpoint returns the endpoint, and the variable that has set it, if any.
func (o Options) findEndpoint() (endpoint, variable string) {
	for _, name := range []string{"AWS_ENDPOINT_URL_S3", "AWS_ENDPOINT_URL"} {
		if o.usesEndpointVariables() && env(name) != "" {
			return env(name), name
		}
	}
	return cmp.Or(files.Unquote(o.Endpoint), globalHost), ""
}

// isVirtualHosted reports whether the bucket's name goes into the host name, instead of the path.
func isVirtualHosted(style string, endpoint url.URL, bucket string) (bool, error) {
	switch strings.ToLower(files.Unquote(style)) {
	case "", "auto":
		return s3utils.IsVirtualHostSupported(endpoint, bucket), nil
	case "path":
		return false, nil
	case "virtual":
		if net.ParseIP(endpoint.Hostname()) != nil {
			return false, fmt.Errorf("the bucket's addressing_style virtual needs a host name, but the endpoint is %s; use path", endpoint.Host)
		}
		return true, nil
	}
	return false, fmt.Errorf("the bucket's addressing_style %q must be auto, path or virtual", style)
}

func parseKMSKey(text string) (string, error) {
	key := files.Unquote(text)
	if strings.ContainsFunc(key, isOddInHeader) {
		return "", fmt.Errorf("the bucket's kms_key %q has a space, a stray quote or a character outside ASCII; copy the key's ARN or name again", key)
	}
	return key, nil
}

func isOddInHeader(r rune) bool { return r <= ' ' || r > '~' || r == '"' }

// schemeAdvice returns the remedy for a URL of another store's tools.
func schemeAdvice(scheme string) string {
	switch strings.ToLower(scheme) {
	case "gs", "gcs":
		return "for Google Cloud Storage, also set the endpoint https://storage.googleapis.com"
	case "b2":
		return backblazeAdvice
	case "az", "azure", "azblob", "abfs", "abfss", "wasb", "wasbs":
		return azureAdvice
	}
	return "the store's address belongs in the endpoint"
}

func parseURL(text string) (name, prefix string, _ error) {
	if strings.ContainsAny(text, "@?") { // not quoted, since it may hold a secret
		return "", "", errors.New("the bucket's url has an @ or a ?; write only s3://name/prefix, and set the credentials and the region separately")
	}
	scheme, rest, ok := strings.Cut(text, "://")
	if !ok {
		scheme, rest = "s3", text
	}
	parts := strings.FieldsFunc(rest, func(r rune) bool { return r == '/' })
	isOdd := func(p string) bool {
		return p == "." || p == ".." || p != strings.TrimSpace(p) || !syntax.IsVisible(strings.ReplaceAll(p, " ", "")) || strings.ContainsAny(p, `\*"'`)
	}
	switch {
	case !strings.EqualFold(scheme, "s3"):
		return "", "", fmt.Errorf("the bucket's url %q must be like s3://name/prefix; %s", text, schemeAdvice(scheme))
	case len(parts) == 0, rest[0] == '/', s3utils.CheckValidBucketName(parts[0]) != nil, strings.Contains(parts[0], ":"):
		return "", "", fmt.Errorf("the bucket's url %q must be like s3://name/prefix, with a name of 3 to 63 letters, digits, dots and hyphens", text)
	case slices.ContainsFunc(parts, isOdd):
		return "", "", fmt.Errorf("the bucket's url %q has a prefix that stores may misread; use ASCII letters, digits, hyphens and slashes", text)
	}
	return parts[0], strings.Join(append(parts[1:], ""), "/"), nil
}

// parseEndpoint returns the scheme and the host. Consoles show endpoints with the bucket's name, so it drops that.
func parseEndpoint(text, bucket string) (url.URL, error) {
	if strings.ContainsAny(text, "@?") {
		return url.URL{}, errors.New("the bucket's endpoint has an @ or a ?; write only https://host:port, and set the credentials separately")
	}
	if !strings.Contains(text, "://") {
		text = "https://" + text
	}
	defaultPorts := map[string]string{"http": ":80", "https": ":443"}
	u, err := url.Parse(text)
	hasServer := err == nil && defaultPorts[u.Scheme] != "" && u.Hostname() != ""
	if !hasServer || cmp.Or(strings.Trim(u.Path, "/"), bucket) != bucket {
		return url.URL{}, fmt.Errorf("the bucket's endpoint %q must be like https://host:port or http://host:port, without a path", text)
	}
	host := strings.TrimSuffix(strings.ToLower(u.Host), defaultPorts[u.Scheme]) // a proxy that drops it would break the signature
	if rest := strings.TrimPrefix(host, bucket+"."); s3utils.IsAmazonEndpoint(url.URL{Host: rest}) || otherCloudHost.MatchString(rest) {
		host = rest
	}
	return url.URL{Scheme: u.Scheme, Host: host}, nil
}

var otherCloudHost = regexp.MustCompile(`^(storage\.googleapis|\w+\.digitaloceanspaces)\.com$`)

const globalHost = "s3.amazonaws.com"

func amazonHost(service, region string) string {
	host := service + "." + region + ".amazonaws.com"
	if strings.HasPrefix(region, "cn-") {
		return host + ".cn"
	}
	return host
}

func env(name string) string { return files.Unquote(os.Getenv(name)) }

// newTransport speaks HTTP/1.1, so that a stalled connection delays only one request.
func newTransport() *http.Transport {
	return &http.Transport{
		Proxy:                 http.ProxyFromEnvironment,
		DialContext:           (&net.Dialer{Timeout: stallTimeout}).DialContext, // a dial outlives its request
		TLSClientConfig:       &tls.Config{MinVersion: tls.VersionTLS12},
		TLSHandshakeTimeout:   stallTimeout,
		MaxIdleConnsPerHost:   96,
		IdleConnTimeout:       30 * time.Second,
		ExpectContinueTimeout: time.Second,
		DisableCompression:    true,
	}
}

// trust adds the authorities of caFile, or else of AWS_CA_BUNDLE, to the system's.
func (s *Store) trust(caFile string) (err error) {
	config := s.transport.TLSClientConfig
	if caFile != "" {
		config.RootCAs, err = readAuthorities(caFile)
		return err
	}
	if bundle := env("AWS_CA_BUNDLE"); bundle != "" {
		config.RootCAs, err = readAuthorities(bundle)
		if err != nil { // a variable of another program must not stop a node, and trusting fewer authorities is safe
			s.warnf("AWS_CA_BUNDLE is ignored: %v", err)
		}
	}
	return nil
}

func readAuthorities(caFile string) (*x509.CertPool, error) {
	pem, err := files.ReadPEM(caFile)
	if err != nil {
		return nil, fmt.Errorf("read the CA file: %w", err)
	}
	system, _ := x509.SystemCertPool() // the file may be all that is needed
	pool := cmp.Or(system, x509.NewCertPool())
	if !pool.AppendCertsFromPEM(pem) {
		return nil, fmt.Errorf("the CA file %s has no certificate; it must be in PEM format, with a line -----BEGIN CERTIFICATE-----", caFile)
	}
	return pool, nil
}
