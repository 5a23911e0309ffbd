package monitoring

// Files returns the generated files, by path from the top of the repository.
func Files() (map[string][]byte, error) {
	files := map[string][]byte{}
	var err error
	files["deploy/prometheus/rules.yaml"], err = RulesYAML(Rules())
	if err != nil {
		return nil, err
	}
	files["deploy/grafana/logd.json"], err = Node().JSON()
	if err != nil {
		return nil, err
	}
	files["deploy/grafana/logproxy.json"], err = Proxy().JSON()
	if err != nil {
		return nil, err
	}
	return files, nil
}
