package promises

import (
	"encoding/json"
	"fmt"
	"strings"
)

// OpenAPI lists what an OpenAPI document offers: routes, parameters, headers, statuses, media types and the keys and
// types of JSON bodies. The names of operations and schemas count too, since generated clients have them.
func OpenAPI(document []byte) (lines []string, _ error) {
	var doc struct{ Paths, Components map[string]any }
	if err := json.Unmarshal(document, &doc); err != nil {
		return nil, err
	}
	var walk func(path string, v any)
	walk = func(path string, v any) {
		switch v := v.(type) {
		case map[string]any:
			if in, ok := v["in"].(string); ok { // a parameter
				path = fmt.Sprint(path, " ", in, " ", v["name"])
				if v["required"] != true {
					lines = append(lines, path+" optional")
				}
				walk(path, v["schema"])
				return
			}
			for key, value := range v {
				if _, isText := value.(string); !isText || key != "description" && key != "summary" {
					walk(path+" "+key, value)
				}
				if strings.HasSuffix(path, " responses") { // a response may consist of its description
					lines = append(lines, path+" "+key)
				}
			}
		case []any:
			for _, item := range v {
				walk(path, item)
			}
		default:
			lines = append(lines, fmt.Sprint(path, " ", v))
		}
	}
	walk("path", doc.Paths)
	walk("component", doc.Components)
	return lines, nil
}
