package statuscmd

import (
	"context"
	"io"
	"net"
	"net/netip"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"github.com/ashlarfs/ashlar/admin"
	"github.com/ashlarfs/ashlar/internal/cli/command"
	"github.com/ashlarfs/ashlar/internal/cli/exit"
	"github.com/ashlarfs/ashlar/internal/config"
	"github.com/ashlarfs/ashlar/internal/monitor/metrics"
	"github.com/ashlarfs/ashlar/internal/sys/cmderr"
)

// NewMonitoring returns `ashlar monitoring`.
func NewMonitoring(inv *command.Invocation) *cobra.Command {
	return command.NewGroup("monitoring", "set up Prometheus and Grafana",
		`Prints configuration files for Prometheus and Grafana. A node serves metrics on
its console port, by default 9425: /metrics for the node itself,
/metrics/cluster for the whole cluster, and /metrics/clients for the node's
clients.`,
		`  ashlar monitoring print rules > ashlar-rules.yml
  ashlar monitoring print grafana > ashlar.json`,
		newMonitoringPrintCmd(inv))
}

type monitoringOptions struct {
	label   string
	targets []string
	clients bool
}

func newMonitoringPrintCmd(inv *command.Invocation) *cobra.Command {
	var o monitoringOptions
	c := &cobra.Command{
		Use: "print prometheus|rules|grafana", Short: "print a scrape configuration, alerting rules or a dashboard",
		Long: `Prints one of three files to standard output:

  prometheus   a Prometheus configuration that scrapes every node on port 9425,
               or only the nodes in --target. A comment at its top lists the
               other files that it needs.
  rules        alerting rules for Prometheus
  grafana      a dashboard that you can import into Grafana

The first two files are YAML. With -json, the YAML is in the field "text".

` + exit.Help(exit.OK, exit.Failed, exit.Usage, exit.Unavailable),
		Example: `  ashlar monitoring print prometheus --label berlin --clients > prometheus.yml
  ashlar monitoring print rules > ashlar-rules.yml
  ashlar monitoring print grafana > ashlar.json`,
		Args: command.Args(1, 1), ValidArgs: []string{"prometheus", "rules", "grafana"},
		RunE: func(c *cobra.Command, a []string) (err error) {
			text := metrics.Rules
			switch a[0] {
			case "grafana":
				return command.PrintJSON(inv.Out, metrics.Board())
			case "rules":
			case "prometheus":
				if text, err = scrapeConfig(c.Context(), inv, o); err != nil {
					return err
				}
			default:
				return cmderr.Usagef("unknown monitoring file %q: use prometheus, rules or grafana", a[0])
			}
			if inv.JSON {
				return command.PrintJSON(inv.Out, map[string]string{"text": text})
			}
			_, err = io.WriteString(inv.Out, text)
			return err
		},
	}
	c.Flags().StringVar(&o.label, "label", "ashlar", "for prometheus: the cluster's name in alerts and on the dashboard")
	c.Flags().StringSliceVar(&o.targets, "target", nil, "for prometheus: host or host:port of a node's console; may be repeated")
	c.Flags().BoolVar(&o.clients, "clients", false, "for prometheus: also scrape the per-client metrics")
	return c
}

func scrapeConfig(ctx context.Context, inv *command.Invocation, o monitoringOptions) (string, error) {
	if o.label == "" {
		return "", cmderr.Usagef("--label is empty: give a name for the cluster")
	}
	if len(o.targets) == 0 {
		if err := inv.Admin(func(a *admin.Conn) (err error) { o.targets, err = nodeHosts(ctx, a); return err }); err != nil {
			return "", err
		}
	}
	var targets []string
	for _, t := range o.targets {
		host, port, err := net.SplitHostPort(t)
		if err != nil {
			host, port = strings.Trim(t, "[]"), config.DefaultConsolePort
		}
		addr, _ := netip.ParseAddr(host)
		if _, err := strconv.ParseUint(port, 10, 16); err != nil || !addr.IsValid() && !scrapedHost.MatchString(host) {
			return "", cmderr.Usagef("invalid --target %q: use host or host:port", t)
		}
		if t = net.JoinHostPort(host, port); !slices.Contains(targets, t) {
			targets = append(targets, t)
		}
	}
	return metrics.ScrapeConfig(o.label, targets, o.clients), nil
}

var scrapedHost = regexp.MustCompile(`^[\w.-]+$`)

// nodeHosts returns the host of every role, masters first.
func nodeHosts(ctx context.Context, a *admin.Conn) (hosts []string, err error) {
	st, err := a.Status(ctx)
	if err != nil {
		return nil, err
	}
	add := func(addr string) {
		host, _, _ := net.SplitHostPort(addr) // nodes have checked it
		hosts = append(hosts, host)
	}
	for _, m := range st.Masters {
		add(m.Addr)
	}
	for _, n := range st.Nodes {
		add(n.Addr)
	}
	gateways, err := admin.Gateways(ctx, a)
	for _, g := range gateways {
		add(g.Addr)
	}
	return hosts, err
}
