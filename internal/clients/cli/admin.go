package cli

import (
	"cmp"
	"context"
	"crypto/tls"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"io"
	"net"
	"net/http"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/logd-io/logd/internal/base/net/lookup"
	"github.com/logd-io/logd/internal/process/telemetry"
)

// Admin is a client for the admin server of a process, on this machine or, with TLS, on any.
type Admin struct {
	scheme  string
	address string
	client  http.Client
	program string // the program that has to respond; empty: any
	command string // the command that asks

	// NeedsVoter makes a node count as ready only if it counts for the majority.
	NeedsVoter bool
}

// AdminFlags adds the flags -admin, -ca-cert, -cert and -key. -admin defaults to the value of the environment variable
// envVar, or else to defaultAddress. processKind names the process in the help, such as "node". The server must belong
// to the given program: "logd" or "logproxy".
func AdminFlags(fs *flag.FlagSet, env Env, program, processKind, envVar, defaultAddress string) *AdminConnect {
	c := &AdminConnect{Program: program, Command: fs.Name()}
	fs.StringVar(&c.Address, "admin", cmp.Or(env.Getenv(envVar), defaultAddress),
		"`host:port` of the "+processKind+"'s admin server. You can also set "+envVar+". Default: "+defaultAddress)
	c.flags(fs, env, "You need it only for an admin server that speaks TLS")
	return c
}

// AdminConnect holds the flags of a command that talks to an admin server.
type AdminConnect struct {
	Certs
	Address string
	Program string // the program that has to respond: logd or logproxy
	Command string // the command that asks
}

// Open returns the Admin. It does not connect yet.
func (c *AdminConnect) Open() (*Admin, error) {
	conf, err := c.load("")
	if err != nil {
		return nil, err
	}
	a, err := NewAdminTLS(c.Address, conf)
	if err != nil {
		return nil, err
	}
	a.program = c.Program
	a.command = c.Command
	return a, nil
}

// NewAdminTLS is like NewAdmin, but uses TLS unless conf is nil. If a server on this machine turns out to speak
// plaintext, the Admin falls back to plaintext, since the user may have set the certificates for another command.
func NewAdminTLS(address string, conf *tls.Config) (*Admin, error) {
	a, err := NewAdmin(address)
	if err != nil || conf == nil {
		return a, err
	}
	a.scheme = "https"
	a.client.Transport = &http.Transport{DisableKeepAlives: true, TLSClientConfig: conf}
	return a, nil
}

// NewAdmin returns an Admin for the server that listens on address. If the host is unspecified, such as 0.0.0.0, the
// Admin connects on loopback, since the server shows its status only to its own machine.
func NewAdmin(address string) (*Admin, error) {
	host, port, err := net.SplitHostPort(address)
	if err != nil || port == "" {
		return nil, Usagef("-admin %q: write only host:port", address)
	}
	if lookup.IsUnspecified(host) {
		address = net.JoinHostPort("127.0.0.1", port)
	}
	return &Admin{
		scheme:  "http",
		address: address,
		client:  http.Client{Transport: &http.Transport{DisableKeepAlives: true}, Timeout: AdminTimeout},
	}, nil
}

// AdminTimeout limits a request that is no stream.
const AdminTimeout = 5 * time.Second

// Address returns the host:port to which a connects.
func (a *Admin) Address() string { return a.address }

// maxAdminBody is how much of a response is read.
const maxAdminBody = 1 << 20

func (a *Admin) get(ctx context.Context, path string) (int, []byte, error) {
	return a.exchange(ctx, http.MethodGet, path)
}

func (a *Admin) exchange(ctx context.Context, method, path string) (int, []byte, error) {
	// Only a response names the program. Without this request, the wrong one would have acted by then.
	if method != http.MethodGet {
		if _, _, err := a.get(ctx, "/healthz"); err != nil {
			return 0, nil, err
		}
	}
	res, err := a.send(ctx, &a.client, method, path)
	if err != nil {
		return 0, nil, err
	}
	defer res.Body.Close()
	body, err := io.ReadAll(io.LimitReader(res.Body, maxAdminBody))
	return res.StatusCode, body, err
}

func (a *Admin) send(ctx context.Context, client *http.Client, method, path string) (*http.Response, error) {
	req, err := http.NewRequestWithContext(ctx, method, a.scheme+"://"+a.address+path, nil)
	if err != nil {
		return nil, err
	}
	res, err := client.Do(req)
	// Only on this machine: across a network, anyone on the path could force plaintext this way.
	if errors.Is(err, http.ErrSchemeMismatch) && a.isLocal() {
		a.scheme = "http"
		return a.send(ctx, client, method, path)
	}
	if errors.Is(err, syscall.ECONNREFUSED) {
		return nil, fmt.Errorf("%w (is it running, and is this its -admin address?)", err)
	}
	if err != nil {
		return nil, err
	}
	if err := a.checkProgram(res.Header.Get("Server")); err != nil {
		res.Body.Close()
		return nil, err
	}
	return res, nil
}

// wrongProgramError reports that a logd command has reached the admin server of a logproxy, or the reverse.
type wrongProgramError struct{ kind, program, command, address string }

func (e *wrongProgramError) Error() string {
	return fmt.Sprintf("this is a %s: use %s %s -admin %s", e.kind, e.program, e.command, e.address)
}

// checkProgram takes the name of the program that has responded. It returns an error if that is logproxy and a.program
// is logd, or the reverse. The error suggests the same command of the responding program, or status if that program
// lacks the command.
func (a *Admin) checkProgram(program string) error {
	kind := map[string]string{"logd": "logd node", "logproxy": "logproxy"}[program]
	if a.program == "" || program == a.program || kind == "" {
		return nil
	}
	command := a.command
	if command == "members" || command == "drain" {
		command = "status"
	}
	return &wrongProgramError{kind, program, command, a.address}
}

// isLocal returns whether the server is certainly on this machine.
func (a *Admin) isLocal() bool {
	host, _, _ := net.SplitHostPort(a.address)
	return lookup.IsLoopback(host)
}

// Ready returns nil if the process can serve, and otherwise the reasons why not.
func (a *Admin) Ready(ctx context.Context) error {
	path := "/readyz"
	if a.NeedsVoter {
		path += "?voter"
	}
	code, body, err := a.get(ctx, path)
	switch {
	case err != nil:
		return err
	case code == http.StatusOK:
		return nil
	case code == http.StatusServiceUnavailable:
		return errors.New(strings.ReplaceAll(strings.TrimSpace(string(body)), "\n", "; "))
	}
	return a.unexpectedStatus(code)
}

// pollInterval is the interval for polling the admin server, which does not announce changes of readiness.
const pollInterval = 100 * time.Millisecond

// WaitReady blocks until the process can serve or ctx ends. In the latter case, the error says
// why the process cannot serve. It always asks at least once.
func (a *Admin) WaitReady(ctx context.Context) error {
	tick := time.NewTicker(pollInterval)
	defer tick.Stop()
	for {
		// ctx does not cancel the request, because the response has the reason to report. The request may therefore
		// outlive ctx by up to the HTTP client's timeout.
		err := a.Ready(context.WithoutCancel(ctx))
		var wrongProgram *wrongProgramError
		if err == nil || errors.As(err, &wrongProgram) {
			return err
		}
		select {
		case <-tick.C:
		case <-ctx.Done():
			return fmt.Errorf("not ready: %w", err)
		}
	}
}

// stream sends a GET request without a time limit, and returns the response body, which the caller closes. A response
// whose status is in codesWithText becomes an error with the server's text.
func (a *Admin) stream(ctx context.Context, path string, codesWithText ...int) (io.ReadCloser, error) {
	noTimeout := a.client
	noTimeout.Timeout = 0
	res, err := a.send(ctx, &noTimeout, http.MethodGet, path)
	if err != nil {
		return nil, err
	}
	if res.StatusCode == http.StatusOK {
		return res.Body, nil
	}
	defer res.Body.Close()
	if !slices.Contains(codesWithText, res.StatusCode) {
		return nil, a.unexpectedStatus(res.StatusCode)
	}
	body, _ := io.ReadAll(io.LimitReader(res.Body, maxAdminBody)) // even a part of the text helps
	return nil, errors.New(strings.TrimSpace(string(body)))
}

// Status decodes /api/status.
func (a *Admin) Status(ctx context.Context, into any) error {
	code, body, err := a.get(ctx, "/api/status")
	switch {
	case err != nil:
		return err
	case code != http.StatusOK:
		return a.unexpectedStatus(code)
	}
	if err := json.Unmarshal(body, into); err != nil {
		return fmt.Errorf("status of %s: %w", a.address, err)
	}
	return nil
}

// Drain makes the process drain and end. It does not wait for the end.
func (a *Admin) Drain(ctx context.Context) error {
	code, _, err := a.exchange(ctx, http.MethodPost, "/api/drain")
	if err == nil && code != http.StatusAccepted {
		err = a.unexpectedStatus(code)
	}
	return err
}

// Reload makes the process read its configuration and the files that it names again. It returns
// the settings that changed and any warnings, or an *UnchangedError.
func (a *Admin) Reload(ctx context.Context) (result telemetry.ReloadResult, err error) {
	code, body, err := a.exchange(ctx, http.MethodPost, "/api/reload")
	switch {
	case err != nil:
		return result, err
	case code == http.StatusConflict:
		return result, &UnchangedError{strings.TrimSpace(string(body))}
	case code == http.StatusNotFound:
		return result, fmt.Errorf("%s returns %d %s: the processes in logd dev have no configuration to read again. If this is not logd dev, check that -admin names this program's admin server",
			a.address, code, http.StatusText(code))
	case code != http.StatusOK:
		return result, a.unexpectedStatus(code)
	}
	if err := json.Unmarshal(body, &result); err != nil {
		return result, fmt.Errorf("response of %s: %w", a.address, err)
	}
	return result, nil
}

// UnchangedError reports why a reload has changed nothing.
type UnchangedError struct{ Why string }

func (e *UnchangedError) Error() string { return "nothing was changed: " + e.Why }

// WaitEnded blocks until no process responds any more. If ctx ends first, it returns the cause.
func (a *Admin) WaitEnded(ctx context.Context) error {
	tick := time.NewTicker(pollInterval)
	defer tick.Stop()
	for {
		_, _, err := a.get(ctx, "/healthz")
		switch {
		case ctx.Err() != nil:
			return context.Cause(ctx)
		case errors.Is(err, syscall.ECONNREFUSED):
			return nil
		}
		select {
		case <-tick.C:
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
}

func (a *Admin) unexpectedStatus(code int) error {
	switch {
	case code == http.StatusBadRequest && a.scheme == "http":
		return fmt.Errorf("%s returns %d %s: does it speak TLS? Then -ca-cert, -cert and -key are needed", a.address, code, http.StatusText(code))
	case code == http.StatusForbidden && a.scheme == "https":
		return fmt.Errorf("%s returns %d %s: from another machine, a certificate of role admin is needed", a.address, code, http.StatusText(code))
	}
	return fmt.Errorf("%s returns %d %s: is it the admin server of this program, on this machine?", a.address, code, http.StatusText(code))
}

// Copy gets urlPath from the admin server and writes the response body to w. It fails after the timeout.
func (a *Admin) Copy(ctx context.Context, w io.Writer, urlPath string, timeout time.Duration) error {
	client := a.client
	client.Timeout = timeout
	res, err := a.send(ctx, &client, http.MethodGet, urlPath)
	if err != nil {
		return err
	}
	defer res.Body.Close()
	switch {
	case res.StatusCode == http.StatusOK, urlPath == "/readyz" && res.StatusCode == http.StatusServiceUnavailable:
		_, err := io.Copy(w, res.Body)
		return err
	case res.StatusCode == http.StatusNotFound && strings.HasPrefix(urlPath, "/debug/pprof/"):
		return errors.New("it is not served without admin { pprof = true }")
	}
	return a.unexpectedStatus(res.StatusCode)
}
