package s3

import (
	"cmp"
	"context"
	"encoding/xml"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"regexp"
	"strconv"
	"strings"
	"time"

	"github.com/minio/minio-go/v7/pkg/credentials"

	"github.com/logd-io/logd/internal/base/files"
)

var roleSessionPattern = regexp.MustCompile(`^[\w+=,.@-]{2,64}$`)

func (o Options) stsEndpoint(region string) string {
	endpoint := env("AWS_ENDPOINT_URL_STS")
	if endpoint == "" && o.usesEndpointVariables() {
		endpoint = env("AWS_ENDPOINT_URL")
	}
	endpoint = cmp.Or(endpoint, amazonHost("sts", region))
	if !strings.Contains(endpoint, "://") {
		return "https://" + endpoint
	}
	return endpoint
}

// webIdentity exchanges the file's token for a key. minio-go's provider cannot name the session.
func (s *Store) webIdentity(tokenFile, endpoint string) fetcher {
	role := env("AWS_ROLE_ARN")
	session := env("AWS_ROLE_SESSION_NAME")
	if session != "" && !roleSessionPattern.MatchString(session) {
		s.warnf("AWS_ROLE_SESSION_NAME is ignored: %.80q must have 2 to 64 letters, digits or _+=,.@-", session)
		session = ""
	}
	return func(ctx context.Context) (credentials.Value, error) {
		text, err := files.ReadText(tokenFile, files.MaxText)
		if err != nil {
			return credentials.Value{}, fmt.Errorf("%s; check AWS_WEB_IDENTITY_TOKEN_FILE", files.Cause(err).Error()) // fs.ErrNotExist could pass for a missing pack
		}
		token := strings.TrimSpace(string(text))
		form := url.Values{"Action": {"AssumeRoleWithWebIdentity"}, "Version": {credentials.STSVersion}, "WebIdentityToken": {token}}
		if role != "" { // MinIO needs none
			form.Set("RoleArn", role)
			form.Set("RoleSessionName", cmp.Or(session, strconv.FormatInt(time.Now().UnixNano(), 10)))
		}
		v, err := callSTS(ctx, &http.Client{Transport: s.transport}, endpoint, form)
		if err != nil {
			return v, fmt.Errorf("%.500s; check that STS is reachable (AWS_ENDPOINT_URL_STS), and that the role %q (AWS_ROLE_ARN) allows "+
				"sts:AssumeRoleWithWebIdentity for this token", redact(err.Error(), token), role)
		}
		return v, nil
	}
}

func callSTS(ctx context.Context, client *http.Client, endpoint string, form url.Values) (credentials.Value, error) {
	req, err := http.NewRequestWithContext(ctx, http.MethodPost, endpoint, strings.NewReader(form.Encode()))
	if err != nil {
		return credentials.Value{}, err
	}
	req.Header.Set("Content-Type", "application/x-www-form-urlencoded")
	response, err := client.Do(req)
	if err != nil {
		return credentials.Value{}, err
	}
	defer response.Body.Close()
	body := xml.NewDecoder(io.LimitReader(response.Body, maxXMLBytes))
	if response.StatusCode != http.StatusOK {
		var refusal struct {
			Message string // from a store that serves STS too
			Error   struct{ Message string }
		}
		_ = body.Decode(&refusal) // the status is enough
		return credentials.Value{}, fmt.Errorf("%s: %s", response.Status, cmp.Or(refusal.Error.Message, refusal.Message, "no STS message"))
	}
	var granted credentials.AssumeRoleWithWebIdentityResponse
	if err := body.Decode(&granted); err != nil {
		return credentials.Value{}, err
	}
	c := granted.Result.Credentials
	return credentials.Value{AccessKeyID: c.AccessKey, SecretAccessKey: c.SecretKey, SessionToken: c.SessionToken, Expiration: c.Expiration}, nil
}
