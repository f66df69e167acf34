package metrics

import (
	_ "embed" // for Rules
	"fmt"
	"strings"
)

// Rules is a file of alerting rules for Prometheus.
//
//go:embed rules.yml
var Rules string

// clusterTargets is how many nodes are asked for ClusterPath: each scrape is work for the leader.
const clusterTargets = 3

const configHead = `# Put these files in the same directory as this file:
#   ashlar-rules.yml   from "ashlar monitoring print rules"
#   ashlar-ca.pem      from "ashlar trust authority"
#   ashlar-password    the password that you gave to "ashlar console user add prometheus"
rule_files:
  - ashlar-rules.yml
scrape_configs:
`

const configJob = `  - job_name: %s
    metrics_path: %s
    scrape_interval: 15s
    scheme: https
    tls_config: {ca_file: ashlar-ca.pem}
    basic_auth: {username: prometheus, password_file: ashlar-password}
    static_configs:
      - labels: {cluster: %q}
        targets:
`

// ScrapeConfig returns a configuration of Prometheus for the nodes whose consoles are at targets, host:port.
func ScrapeConfig(cluster string, targets []string, clients bool) string {
	var b strings.Builder
	b.WriteString(configHead)
	job := func(name, path string, targets []string) {
		fmt.Fprintf(&b, configJob, name, path, cluster)
		for _, t := range targets {
			fmt.Fprintf(&b, "          - %q\n", t)
		}
	}
	job("ashlar", NodePath, targets)
	job("ashlar-cluster", ClusterPath, targets[:min(len(targets), clusterTargets)])
	if clients {
		job("ashlar-clients", ClientsPath, targets)
	}
	return b.String()
}
