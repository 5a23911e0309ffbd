package e2e_test

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"
	reflectionv1 "google.golang.org/grpc/reflection/grpc_reflection_v1"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/descriptorpb"

	"github.com/logd-io/logd/internal/testutil/suite"
	"github.com/logd-io/logd/test/harness"
	"github.com/logd-io/logd/test/promises"
)

// Nodes and proxies still have the HTTP routes, gRPC methods and JSON keys of the last release, as docs/promises.md
// promises.
func TestReleasedEndpoints(t *testing.T) {
	suite.Join(t, "heavy")
	t.Parallel()
	withPprof := func(o *harness.Options) {
		o.NodeConfig = "admin { pprof = true }\n"
	}
	w := prepare(t, nil, withPprof)
	w.up()
	leader := w.leader()
	produceWithRequestID(t, w, "one")

	t.Run("admin routes", func(t *testing.T) {
		paths := candidatePaths(t, promises.Released(t, "routes"))
		promises.RequireKept(t, "routes", slices.Concat(servedRoutes(t, w.ctx, "logd", leader.Admin, paths), servedRoutes(t, w.ctx, "logproxy", w.proxy.Admin, paths)))
	})
	t.Run("heap profile", func(t *testing.T) {
		profile, err := harness.Get(w.ctx, "http://"+leader.Admin+"/debug/pprof/heap?debug=1")
		require.NoError(t, err)
		header, _, _ := strings.Cut(profile, "\n")
		require.Contains(t, header, "@ heap/1048576", "twice the runtime's usual distance between samples")
	})
	t.Run("gRPC", func(t *testing.T) {
		w := w.in(t)
		promises.RequireKept(t, "grpc", slices.Concat(grpcMethods(t, w.ctx, "logd", w.dial("admin", leader)), grpcMethods(t, w.ctx, "logproxy", w.naive())))
	})
	t.Run("JSON", func(t *testing.T) {
		w := w.in(t)
		// Some keys appear only after a node has heard of the others.
		released := promises.Released(t, "json")
		seen := map[string]bool{}
		ctx, cancel := w.withTimeout(waitTimeout)
		defer cancel()
		err := harness.Until(ctx, func() error {
			lines, err := w.collectJSONKeys(w.leader())
			for _, line := range lines {
				seen[line] = true
			}
			if slices.ContainsFunc(released, func(line string) bool { return !seen[line] }) {
				return errors.Join(err, errors.New("some released keys are missing"))
			}
			return nil
		})
		if err != nil {
			t.Log(err) // RequireKept reports the missing lines
		}
		promises.RequireKept(t, "json", slices.Collect(maps.Keys(seen)))
	})
}

var routeLiteral = regexp.MustCompile(`"(?:[A-Z]+ )?(/[a-z][a-z/]*)"`)

// candidatePaths returns the candidates for routes: the paths in the sources, and those of the last release.
func candidatePaths(t *testing.T, released []string) []string {
	t.Helper()
	found := map[string]bool{"/": true}
	for _, line := range released {
		found[line[strings.LastIndex(line, " ")+1:]] = true
	}
	require.NoError(t, filepath.WalkDir("../../pkg", func(path string, _ fs.DirEntry, err error) error {
		if err != nil || !strings.HasSuffix(path, ".go") || strings.HasSuffix(path, "_test.go") {
			return err
		}
		text, err := os.ReadFile(path)
		for _, m := range routeLiteral.FindAllSubmatch(text, -1) {
			found[string(m[1])] = true
		}
		return err
	}))
	return slices.Sorted(maps.Keys(found))
}

// servedRoutes asks an admin server for each path, and returns the paths that it serves.
func servedRoutes(t *testing.T, ctx context.Context, program, address string, paths []string) (lines []string) {
	t.Helper()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	for _, path := range paths {
		for _, method := range []string{http.MethodGet, http.MethodPost} {
			req, err := http.NewRequestWithContext(ctx, method, "http://"+address+path+"?seconds=1", nil)
			require.NoError(t, err)
			if method == http.MethodPost {
				req.Header.Set("Origin", "http://another.example") // so that the server refuses the action
			}
			resp, err := http.DefaultClient.Do(req)
			require.NoError(t, err)
			_ = resp.Body.Close()
			if resp.StatusCode != http.StatusNotFound && resp.StatusCode != http.StatusMethodNotAllowed {
				lines = append(lines, program+" "+method+" "+path)
			}
		}
	}
	return lines
}

// grpcMethods lists a server's gRPC methods through reflection.
func grpcMethods(t *testing.T, ctx context.Context, program string, conn grpc.ClientConnInterface) (lines []string) {
	t.Helper()
	s, err := reflectionv1.NewServerReflectionClient(conn).ServerReflectionInfo(ctx)
	require.NoError(t, err)
	ask := func(req *reflectionv1.ServerReflectionRequest) *reflectionv1.ServerReflectionResponse {
		require.NoError(t, s.Send(req))
		resp, err := s.Recv()
		require.NoError(t, err)
		return resp
	}
	services := ask(&reflectionv1.ServerReflectionRequest{MessageRequest: &reflectionv1.ServerReflectionRequest_ListServices{}})
	for _, service := range services.GetListServicesResponse().GetService() {
		if strings.HasPrefix(service.GetName(), "node.v1.") {
			continue // only logd's own programs call it, and make upgrade checks those
		}
		files := ask(&reflectionv1.ServerReflectionRequest{MessageRequest: &reflectionv1.ServerReflectionRequest_FileContainingSymbol{FileContainingSymbol: service.GetName()}})
		for _, b := range files.GetFileDescriptorResponse().GetFileDescriptorProto() {
			var file descriptorpb.FileDescriptorProto
			require.NoError(t, proto.Unmarshal(b, &file))
			for _, sd := range file.GetService() {
				if file.GetPackage()+"."+sd.GetName() != service.GetName() {
					continue
				}
				for _, m := range sd.GetMethod() {
					lines = append(lines, program+" "+service.GetName()+"/"+m.GetName())
				}
			}
		}
	}
	require.NoError(t, s.CloseSend())
	return lines
}

// collectJSONKeys runs the commands that change nothing, and returns the keys of their JSON. The error lists the
// commands that failed, as some do during an election.
func (w *world) collectJSONKeys(leader *harness.Node) (lines []string, failed error) {
	w.t.Helper()
	cert, node := w.Cert("admin"), w.flagsFor("admin", leader)
	for command, args := range map[string][]string{
		"logd version": nil, "logd members": node, "logd servers": node, "logd operator raft list-peers": node,
		"logd operator autopilot state": node, "logd keyring list": node,
		"logd consume": {"-address", w.proxy.Addr, "-from", "earliest"}, "logd bench produce": {"-address", w.proxy.Addr, "-for", "10ms"},
		"logd tls show": {cert.Cert}, "logd validate": {leader.Config}, "logd reload": {"-admin", leader.Admin},
		"logproxy version": nil, "logproxy status": {"-admin", w.proxy.Admin}, "logproxy validate": {w.proxy.Config},
		"logproxy reload": {"-admin", w.proxy.Admin},
	} {
		words := slices.Concat(strings.Fields(command), []string{"-format", "json"}, args)
		cmd := exec.CommandContext(w.ctx, filepath.Join(bin, words[0]), words[1:]...)
		out, err := cmd.Output()
		if err != nil {
			failed = errors.Join(failed, fmt.Errorf("%s: %w: %s", command, err, out))
			continue
		}
		lines = append(lines, jsonKeys(w.t, command, out)...)
	}
	for program, address := range map[string]string{"logd": leader.Admin, "logproxy": w.proxy.Admin} {
		status, err := harness.Get(w.ctx, "http://"+address+"/api/status")
		if err != nil {
			failed = errors.Join(failed, err)
			continue
		}
		lines = append(lines, jsonKeys(w.t, program+" GET /api/status", []byte(status))...)
	}
	// Only a program that was built with version control information has a revision.
	lines = slices.DeleteFunc(lines, func(line string) bool { return strings.HasSuffix(line, " version: .revision string") })
	return lines, failed
}

// flagsFor returns the flags with which a command connects to a node.
func (w *world) flagsFor(cert string, n *harness.Node) []string {
	files := w.Cert(cert)
	return []string{"-address", n.RPC, "-ca-cert", files.CA, "-cert", files.Cert, "-key", files.Key}
}

// jsonKeys returns the path and kind of each value in text, which is JSON or JSON lines.
func jsonKeys(t *testing.T, source string, text []byte) (lines []string) {
	t.Helper()
	var walk func(path string, v any)
	walk = func(path string, v any) {
		switch v := v.(type) {
		case map[string]any:
			for k, v := range v {
				walk(path+"."+k, v)
			}
		case []any:
			for _, v := range v {
				walk(path+"[]", v)
			}
		case nil:
		default:
			kind := strings.Replace(fmt.Sprintf("%T", v), "float64", "number", 1)
			lines = append(lines, fmt.Sprintf("%s: %s %s", source, path, kind))
		}
	}
	for d := json.NewDecoder(bytes.NewReader(text)); ; {
		var v any
		err := d.Decode(&v)
		if errors.Is(err, io.EOF) {
			return lines
		}
		require.NoError(t, err, "%s: %s", source, text)
		walk("", v)
	}
}
