package metrics

import "strings"

// panel is a part of the board. In its expressions C stands for the choice of cluster and R for
// the range of a rate. What ClusterPath has is taken by max, since several nodes may be asked for it.
type panel struct {
	kind, title, unit, legend, expr string
}

func stat(title, unit, legend, expr string) panel { return panel{"stat", title, unit, legend, expr} }
func graph(title, unit, legend, expr string) panel {
	return panel{"timeseries", title, unit, legend, expr}
}

func slowest(by, buckets string) string {
	return "histogram_quantile(0.99, sum by (le, " + by + ") (rate(" + buckets + "[R])))"
}

var board = []struct {
	title  string
	panels []panel
}{
	{"Overview", []panel{
		stat("Health", "", "{{state}}", `max by (state) (ashlar_health{C}) == 1`),
		stat("Leader", "", "{{node}}", `max by (node) (ashlar_master_leader{C}) == 1`),
		stat("Chunkservers up", "none", "", `sum(max by (node) (ashlar_node_up{C}))`),
		stat("Disks up", "none", "", `sum(max by (disk) (ashlar_disk_up{C}))`),
		stat("Usable free space", "bytes", "{{pool}}", `max by (pool) (ashlar_pool_usable_free_bytes{C})`),
		stat("Sessions", "none", "", `max(ashlar_sessions{C})`),
		graph("Problems", "none", "{{kind}} {{subject}}", `max by (kind, subject) (ashlar_problem{C})`),
		graph("Throughput", "binBps", "{{operation}}", `sum by (operation) (rate(ashlar_request_bytes_total{C, service="data"}[R]))`),
		graph("Requests", "reqps", "{{service}} {{operation}}", `sum by (service, operation) (rate(ashlar_request_duration_seconds_count{C, service=~"data|metadata"}[R]))`),
	}},
	{"Replication", []panel{
		graph("Placement groups", "none", "{{pool}} {{state}}", `max by (pool, state) (ashlar_groups{C}) > 0`),
		graph("Data left to repair", "bytes", "{{pool}}", `max by (pool) (ashlar_repair_pending_bytes{C})`),
		graph("Repair traffic received", "binBps", "{{instance}}", `rate(ashlar_repair_copied_bytes_total{C}[R])`),
	}},
	{"Space", []panel{
		graph("Pool usage", "percentunit", "{{pool}}", `max by (pool) (1 - ashlar_pool_usable_free_bytes{C} / ashlar_pool_usable_bytes{C})`),
		graph("Largest volumes", "bytes", "{{volume}}", `topk(10, max by (volume) (ashlar_volume_used_bytes{C}))`),
		graph("Fullest quotas", "percentunit", "{{volume}}:{{path}}", `topk(10, max by (volume, path) (ashlar_quota_used_bytes{C} / ashlar_quota_limit_bytes{C}))`),
	}},
	{"Cold tiers", []panel{
		graph("Space saved", "bytes", "{{pool}}", `max by (pool) (ashlar_tier_saved_bytes{C})`),
		graph("Encoding backlog", "bytes", "{{pool}}", `max by (pool) (ashlar_tier_backlog_bytes{C})`),
		graph("Shard sets", "none", "{{pool}} {{state}}", `max by (pool, state) (ashlar_tier_shard_sets{C}) > 0`),
	}},
	{"Latency, 99th percentile", []panel{
		graph("Data", "s", "{{operation}}", slowest("operation", `ashlar_request_duration_seconds_bucket{C, service="data"}`)),
		graph("Metadata", "s", "{{operation}}", slowest("operation", `ashlar_request_duration_seconds_bucket{C, service="metadata"}`)),
		graph("Gateways", "s", "{{service}} {{operation}}", slowest("service, operation", `ashlar_request_duration_seconds_bucket{C, service=~"iscsi|nfs|s3"}`)),
	}},
	{"Disks", []panel{
		graph("Fullest disks", "percentunit", "{{node}} {{path}}", `topk(10, max by (node, path) (1 - ashlar_disk_free_bytes{C} / ashlar_disk_capacity_bytes{C}))`),
		graph("Busiest disks", "binBps", "{{instance}} {{path}}", `topk(10, sum by (instance, path) (rate(ashlar_disk_operation_bytes_total{C}[R])))`),
		graph("Slowest syncs, 99th percentile", "s", "{{instance}} {{path}}", "topk(10, "+slowest("instance, path", `ashlar_disk_operation_duration_seconds_bucket{C, operation="sync"}`)+")"),
	}},
	{"Masters", []panel{
		graph("Operations", "ops", "{{operation}}", `topk(10, sum by (operation) (rate(ashlar_master_operations_total{C}[R])))`),
		graph("Commit latency, 99th percentile", "s", "{{instance}}", slowest("instance", `ashlar_master_commit_duration_seconds_bucket{C}`)),
		graph("Log entries behind the leader", "none", "{{node}}", `max by (node) (ashlar_master_lag_entries{C})`),
	}},
	{"Gateways", []panel{
		graph("Throughput", "binBps", "{{service}} {{operation}}", `sum by (service, operation) (rate(ashlar_request_bytes_total{C, service=~"iscsi|nfs|s3"}[R]))`),
		graph("iSCSI sessions", "none", "{{node}}", `max by (node) (ashlar_gateway_iscsi_sessions{C})`),
		graph("Floating addresses", "none", "{{node}}", `count by (node) (max by (address, node) (ashlar_address_held{C})) or label_replace(sum(min by (address) (ashlar_address_homeless{C})), "node", "unassigned", "", "")`),
	}},
	{"Nodes and clients", []panel{
		graph("CPU cores in use", "none", "{{instance}}", `rate(process_cpu_seconds_total{C}[R]) and on (job, instance) ashlar_build_info{C}`),
		graph("Memory", "bytes", "{{instance}}", `process_resident_memory_bytes{C} and on (job, instance) ashlar_build_info{C}`),
		graph("Busiest clients, if "+ClientsPath+" is scraped", "binBps", "{{client}} {{uses}}", `topk(10, sum by (client, uses) (rate(ashlar_client_bytes_total{C}[R])))`),
	}},
}

type object = map[string]any

// boardWidth is that of Grafana's grid.
const boardWidth = 24

var (
	source    = object{"type": "prometheus", "uid": "${datasource}"}
	expansion = strings.NewReplacer("{C", `{cluster="$cluster"`, "[R]", "[$__rate_interval]")
)

// Board returns a dashboard of Grafana, to be written as JSON.
func Board() any {
	var panels []object
	x, y := 0, 0
	place := func(p object, w, h int) {
		p["id"], p["gridPos"] = len(panels)+1, object{"x": x, "y": y, "w": w, "h": h}
		panels = append(panels, p)
		if x += w; x == boardWidth {
			x, y = 0, y+h
		}
	}
	for _, row := range board {
		place(object{"type": "row", "title": row.title, "collapsed": false, "panels": []object{}}, boardWidth, 1)
		for _, p := range row.panels {
			if p.kind == "stat" {
				place(p.object(), boardWidth/6, 4)
			} else {
				place(p.object(), boardWidth/3, 8)
			}
		}
	}
	return object{
		"uid": "ashlar", "title": "Ashlar", "tags": []string{"ashlar", "storage"}, "schemaVersion": 39,
		"refresh": "30s", "time": object{"from": "now-6h", "to": "now"}, "graphTooltip": 1, "panels": panels,
		"templating": object{"list": []object{
			{"name": "datasource", "label": "Data source", "type": "datasource", "query": "prometheus"},
			{"name": "cluster", "label": "Cluster", "type": "query", "datasource": source, "query": "label_values(ashlar_health, cluster)", "refresh": 2},
		}},
	}
}

func (p panel) object() object {
	now := p.kind == "stat"
	options := object{"tooltip": object{"mode": "multi", "sort": "desc"}}
	if now {
		options = object{"colorMode": "none", "graphMode": "none"}
	}
	if p.unit == "" {
		options["textMode"] = "name"
	}
	return object{
		"type": p.kind, "title": p.title, "datasource": source, "options": options,
		"fieldConfig": object{"defaults": object{"unit": p.unit, "min": 0}, "overrides": []object{}},
		"targets":     []object{{"refId": "A", "expr": expansion.Replace(p.expr), "legendFormat": p.legend, "instant": now, "range": !now}},
	}
}
