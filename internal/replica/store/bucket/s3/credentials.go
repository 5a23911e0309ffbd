package s3

import (
	"cmp"
	"context"
	"errors"
	"net/http"
	"sync/atomic"
	"time"

	"github.com/minio/minio-go/v7/pkg/credentials"
	"golang.org/x/sync/semaphore"
)

const (
	renewInterval = time.Second // for credentials that do not expire, and after a failure
	fetchTimeout  = 10 * time.Second
)

type fetcher func(context.Context) (credentials.Value, error)

// keyring keeps the last good credentials of one source. It never falls back to another, which could be another identity.
type keyring struct {
	source   string
	fetch    fetcher
	fetching *semaphore.Weighted
	current  atomic.Pointer[accessKey]
}

type accessKey struct {
	credentials.Value
	err     error // of the last fetch
	renewAt time.Time
	refused atomic.Bool // by the store
}

func (k *accessKey) isUsable() bool {
	// If the fetch has succeeded, the store judges the expiry: this clock may be wrong.
	return k.AccessKeyID != "" && (k.err == nil || k.Expiration.IsZero() || time.Now().Before(k.Expiration))
}

func (k *accessKey) isDue() bool { return k.refused.Load() || !time.Now().Before(k.renewAt) }

func (s *Store) newKeyring(o Options) (_ *keyring, err error) {
	r := &keyring{fetching: semaphore.NewWeighted(1)}
	var first credentials.Value
	switch tokenFile := env("AWS_WEB_IDENTITY_TOKEN_FILE"); {
	case o.CredentialsFile != "":
		r.source = o.CredentialsFile
		r.fetch = func(context.Context) (credentials.Value, error) { return readCredentials(o.CredentialsFile) }
		first, err = readCredentials(o.CredentialsFile)
	case env(idName) != "" || env(secretName) != "":
		r.source = "the AWS_* variables"
		r.fetch = func(context.Context) (credentials.Value, error) { return first, nil }
		first, err = valueOf(env)
	case tokenFile != "":
		r.source = "the web identity token " + tokenFile
		r.fetch = s.webIdentity(tokenFile, o.stsEndpoint(s.region))
	case o.MetadataService:
		r.source = "the metadata service"
		client := &http.Client{Transport: &http.Transport{DisableKeepAlives: true}} // never through a proxy
		r.fetch = func(ctx context.Context) (credentials.Value, error) {
			return new(credentials.IAM).RetrieveWithCredContext(&credentials.CredContext{Client: client, Context: ctx})
		}
	default:
		return nil, errors.New("there are no credentials; set the bucket's credentials_file, or AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, " +
			"or AWS_WEB_IDENTITY_TOKEN_FILE and AWS_ROLE_ARN, or metadata_service for the role of the instance or container")
	}
	if err != nil {
		return nil, r.explain(err)
	}
	if env("AWS_PROFILE") != "" && o.CredentialsFile == "" {
		s.warnf("AWS_PROFILE is ignored without the bucket's credentials_file; the credentials are from %s", r.source)
	}
	r.current.Store(&accessKey{Value: first})
	return r, nil
}

func (r *keyring) explain(err error) error {
	return finalf("get credentials from %s: %w", r.source, err)
}

func (r *keyring) get(ctx context.Context) (*accessKey, error) {
	if k := r.current.Load(); k.isDue() {
		if !r.fetching.TryAcquire(1) {
			if !k.refused.Load() && k.isUsable() { // only one request waits for a slow source
				return k, nil
			}
			if r.fetching.Acquire(ctx, 1) != nil {
				return nil, r.explain(context.Cause(ctx))
			}
		}
		// Another request may have renewed the credentials during the wait.
		if r.current.Load() == k {
			r.renew(ctx, k)
		}
		r.fetching.Release(1)
	}
	k := r.current.Load()
	if !k.isUsable() {
		return nil, r.explain(cmp.Or(context.Cause(ctx), k.err))
	}
	return k, nil
}

func (r *keyring) renew(ctx context.Context, old *accessKey) {
	limited, cancel := context.WithTimeout(ctx, fetchTimeout)
	defer cancel()
	v, err := r.fetch(limited)
	if err == nil && (v.AccessKeyID == "" || v.SecretAccessKey == "") {
		err = errors.New("the response has no key; check the service")
	}
	switch {
	case err == nil:
		r.current.Store(&accessKey{Value: v, renewAt: time.Now().Add(max(time.Until(v.Expiration)/2, renewInterval))})
	case errors.Is(err, errOtherIdentity): // the last good key is not the identity that the file names now
		r.current.Store(&accessKey{err: err, renewAt: time.Now().Add(renewInterval)})
	case ctx.Err() == nil || old.isUsable(): // one caller's cancellation must not fail the others
		r.current.Store(&accessKey{Value: old.Value, err: err, renewAt: time.Now().Add(max(time.Until(old.Expiration)/10, renewInterval))})
	}
}
