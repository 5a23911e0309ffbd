package config

import (
	"cmp"
	"reflect"
	"strings"
	"time"

	"github.com/hashicorp/hcl/v2"

	"github.com/logd-io/logd/internal/base/defaults"
	"github.com/logd-io/logd/internal/base/syntax"
)

// Bucket is an S3-compatible store for old records and continuous backups: docs/ops/bucket.md. Without it, records
// are only on the nodes' disks. Try the settings with logd bucket check.
type Bucket struct {
	// The bucket and a prefix, like "s3://name/prefix". Use the same on all nodes, and another for each cluster. Required.
	URL string `hcl:"url,optional"`
	// The store's address, like "https://s3.example.net:9000". Empty: AWS_ENDPOINT_URL_S3, else AWS_ENDPOINT_URL, else Amazon S3.
	Endpoint string `hcl:"endpoint,optional"`
	// The bucket's region, like "eu-west-1". Empty: that of an Amazon endpoint, else AWS_REGION, else "us-east-1".
	Region string `hcl:"region,optional"`
	// The CA of the endpoint's certificate, if the system's CAs lack it. Empty: AWS_CA_BUNDLE.
	CAFile string `hcl:"ca_file,optional"`
	// A file in the format of AWS's shared credentials. It is read again when it changes. Empty: AWS_ACCESS_KEY_ID and
	// AWS_SECRET_ACCESS_KEY, else the token in AWS_WEB_IDENTITY_TOKEN_FILE.
	CredentialsFile string `hcl:"credentials_file,optional"`
	// Whether to ask the metadata service of the instance or container if there are no other credentials.
	MetadataService bool `hcl:"metadata_service,optional"`
	// Where a request names the bucket: "virtual" in the host name, or "path". Empty or "auto": in the host name at Amazon,
	// Google and Alibaba, else in the path.
	AddressingStyle string `hcl:"addressing_style,optional"`
	// The KMS key with which the store encrypts new objects: its ARN, or its name in the store. Empty: the bucket's default encryption.
	KMSKey string `hcl:"kms_key,optional"`

	// How much of the uploaded records stays on this node's disk. The node reads the rest from the bucket, which is
	// slower. Allow extra disk space for what is not uploaded yet. 0: everything stays, and the bucket is only a backup.
	LocalSize Size `hcl:"local_size,optional"`
	// The memory for records read from the bucket. It is taken from limits.memory, and may be up to half of that. With too
	// low a value, concurrent readers download data repeatedly. 0: an eighth of limits.memory, but at most 64 MiB.
	CacheSize Size `hcl:"cache_size,optional"`
	// The time between two restore points. If all disks are lost, so is what clients wrote since the last one. A lower
	// value means more requests and smaller objects.
	RestorePointInterval time.Duration `hcl:"restore_point_interval,optional"`
	// How long obsolete objects stay, at least twice restore_point_interval. With too low a value, objects disappear
	// under a running restore. A higher one lets logd topic restore go back further, but stores more, and makes erasures
	// take longer.
	DeleteDelay time.Duration `hcl:"delete_delay,optional"`
}

const minBucketCache = 4 * MiB

func defaultBucket() Bucket {
	return Bucket{RestorePointInterval: defaults.RestorePointInterval, DeleteDelay: defaults.BucketDeleteDelay}
}

// LoadBucket loads and validates only the bucket block, from the configuration of a node or of logd serve. Its URL is
// empty if there is none. Its error is an *Error.
func LoadBucket(from From) (Bucket, error) {
	c := struct {
		Bucket Bucket `hcl:"bucket,block"`
	}{defaultBucket()}
	l := newLoader()
	target := reflect.ValueOf(&c).Elem()
	for _, path := range from.Paths {
		files, _ := l.expand(path) // it records the problems
		for _, file := range files {
			if body := l.parse(file); body != nil {
				l.body(lenientBody{body}, target, "")
			}
		}
	}
	l.environ(from.Environ, nodePrefix, target)
	l.flags(from.Flags, target)
	v := &validator{origins: l.origins}
	v.bucket(c.Bucket)
	v.texts(target)
	return c.Bucket, l.combineProblems(v.err())
}

// lenientBody ignores the settings and blocks that a schema lacks.
type lenientBody struct{ hcl.Body }

func (b lenientBody) Content(schema *hcl.BodySchema) (*hcl.BodyContent, hcl.Diagnostics) {
	content, _, diags := b.PartialContent(schema)
	return content, diags
}

// BucketCache returns the part of MemoryBudget that caches the bucket. It is 0 without a bucket.
func (c *Node) BucketCache() Size {
	if c.Bucket.URL == "" {
		return 0
	}
	share := cmp.Or(c.MemoryBudget(), defaultMemory) / 8 / MiB * MiB
	return cmp.Or(c.Bucket.CacheSize, min(max(share, minBucketCache), defaults.BucketCacheBytes))
}

func (v *validator) bucket(b Bucket) {
	if b.URL == "" {
		if _, hasBlock := v.origins["bucket"]; hasBlock || b != defaultBucket() && b != (Bucket{}) {
			v.add("bucket.url", "required: the bucket and a prefix, like s3://name/prefix")
		}
		return
	}
	v.publicURL("bucket.url", b.URL)
	v.publicURL("bucket.endpoint", b.Endpoint)
	if b.LocalSize != 0 {
		checkRange(v, "bucket.local_size", b.LocalSize, 64*KiB, 1024*1024*GiB)
	}
	if b.CacheSize != 0 {
		checkRange(v, "bucket.cache_size", b.CacheSize, minBucketCache, 64*GiB)
	}
	checkRange(v, "bucket.restore_point_interval", b.RestorePointInterval, time.Second, 24*time.Hour)
	if b.DeleteDelay/2 < b.RestorePointInterval {
		v.add("bucket.delete_delay", "%s is too short: it must be at least twice bucket.restore_point_interval, which is %s",
			syntax.Duration(b.DeleteDelay), syntax.Duration(b.RestorePointInterval))
	}
}

// publicURL refuses secrets in a URL that commands print. Package s3 checks the rest, and a proxy must not link that.
func (v *validator) publicURL(path, text string) {
	if strings.ContainsAny(text, "@?") {
		v.add(path, "must have no user, password or query: put credentials into bucket.credentials_file or the AWS_* variables")
	}
}
