package s3

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"

	"github.com/minio/minio-go/v7/pkg/credentials"

	"github.com/logd-io/logd/internal/base/files"
)

// The names of the variables. A file has them in any case.
const (
	idName      = "AWS_ACCESS_KEY_ID"
	secretName  = "AWS_SECRET_ACCESS_KEY"
	sessionName = "AWS_SESSION_TOKEN"
)

// roleSettings make a profile's key only the means to get another identity. sourceSettings say where a profile without a key gets one.
var (
	roleSettings   = []string{"ROLE_ARN", "WEB_IDENTITY_TOKEN_FILE"}
	sourceSettings = []string{"CREDENTIAL_PROCESS", "CREDENTIAL_SOURCE", "SOURCE_PROFILE", "SSO_SESSION", "SSO_START_URL", "LOGIN_SESSION"}
)

var errOtherIdentity = errors.New("logd takes only a key from a profile, and uses no other identity instead. Have the key of that identity written to the file, " +
	"or remove credentials_file and get the role by AWS_WEB_IDENTITY_TOKEN_FILE or metadata_service")

var (
	settingNames = strings.Join(slices.Concat([]string{idName, secretName, sessionName}, roleSettings, sourceSettings), "|")
	sectionLine  = regexp.MustCompile(`^\[\s*(?:profile\s+)?([^\]]*)\]`)
	// The prefixes are those of the lines that AWS's console offers for sh, cmd and PowerShell.
	settingLine = regexp.MustCompile(`(?i)^(?:export\s+|set\s+|\$env:)?(` + settingNames + `)\s*[=:]\s*(.*?)(?:\s+[#;].*)?$`)
)

func readCredentials(path string) (credentials.Value, error) {
	text, err := files.ReadText(path, files.MaxText)
	if err != nil {
		return credentials.Value{}, files.Cause(err)
	}
	return parseCredentials(string(text), env("AWS_PROFILE"))
}

// parseCredentials returns the wanted profile, or else the default or only one. It skips other settings. No error quotes a value.
func parseCredentials(text, wanted string) (credentials.Value, error) {
	profiles := map[string]map[string]string{}
	section := ""
	for i, line := range strings.Split(text, "\n") {
		line = strings.Join(strings.Fields(line), " ") // web pages have no-break spaces
		if m := sectionLine.FindStringSubmatch(line); m != nil {
			section = files.Unquote(m[1])
		} else if m := settingLine.FindStringSubmatch(line); m != nil {
			name := strings.ToUpper(m[1])
			value := files.Unquote(m[2])
			if profiles[section] == nil {
				profiles[section] = map[string]string{}
			} else if old, ok := profiles[section][name]; ok && old != value {
				return credentials.Value{}, fmt.Errorf("line %d sets %s again; remove one of the two", i+1, name)
			}
			profiles[section][name] = value
		}
	}
	names := slices.Sorted(maps.Keys(profiles))
	if len(names) == 1 && (wanted == "" || names[0] == "") {
		wanted = names[0]
	} else if wanted == "" {
		wanted = "default"
	}
	if len(names) > 0 && profiles[wanted] == nil {
		return credentials.Value{}, fmt.Errorf("the profile %q has no key; set AWS_PROFILE to one of %.40q", wanted, names)
	}
	if setting := otherIdentity(profiles[wanted]); setting != "" {
		return credentials.Value{}, fmt.Errorf("the profile %q has %s; %w", cmp.Or(wanted, "default"), strings.ToLower(setting), errOtherIdentity)
	}
	return valueOf(func(name string) string { return profiles[wanted][name] })
}

// otherIdentity returns the setting by which a profile names another identity than its own key, or "".
func otherIdentity(profile map[string]string) string {
	settings := roleSettings
	if profile[idName] == "" { // AWS's tools also prefer a profile's key to its process
		settings = slices.Concat(roleSettings, sourceSettings)
	}
	for _, name := range settings {
		if profile[name] != "" {
			return name
		}
	}
	return ""
}

func valueOf(get func(name string) string) (credentials.Value, error) {
	for _, name := range []string{idName, secretName, sessionName} {
		switch v := get(name); {
		case v == "" && name != sessionName:
			return credentials.Value{}, fmt.Errorf("%s is missing; set it like %[1]s=value", name)
		case strings.ContainsFunc(v, isOddInHeader):
			return credentials.Value{}, fmt.Errorf("%s has a space, a stray quote or a character outside ASCII; copy it again", name)
		}
	}
	return credentials.Value{AccessKeyID: get(idName), SecretAccessKey: get(secretName), SessionToken: get(sessionName)}, nil
}
