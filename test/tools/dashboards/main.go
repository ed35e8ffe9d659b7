// Command dashboards generates the Grafana dashboards for the library and the
// orders service from the definitions in panels.go. Run it from the repository
// root:
//
//	go run ./test/tools/dashboards
package main

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"github.com/grafana/grafana-foundation-sdk/go/cog"
	"github.com/grafana/grafana-foundation-sdk/go/cog/variants"
	"github.com/grafana/grafana-foundation-sdk/go/common"
	"github.com/grafana/grafana-foundation-sdk/go/dashboard"
	"github.com/grafana/grafana-foundation-sdk/go/prometheus"
	"github.com/grafana/grafana-foundation-sdk/go/stat"
	"github.com/grafana/grafana-foundation-sdk/go/timeseries"
)

func main() {
	if err := write("."); err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}

// files maps the path of each dashboard to the function that generates it.
var files = map[string]func() ([]byte, error){
	"telemetry/dashboard.json":       func() ([]byte, error) { return build("quorumlock", "quorumlock_lock_rounds_total", library) },
	"examples/orders/dashboard.json": func() ([]byte, error) { return build("orders", "orders_placements_total", orders) },
}

func write(root string) error {
	for name, make := range files {
		text, err := make()
		if err != nil {
			return err
		}
		if err := os.WriteFile(filepath.Join(root, name), text, 0o644); err != nil {
			return err
		}
	}
	return nil
}

// build returns the JSON for a dashboard with the given rows. The dashboard's
// job selector lists the Prometheus jobs that export the named metric.
func build(name, metric string, rows []row) ([]byte, error) {
	source := common.DataSourceRef{Type: cog.ToPtr("prometheus"), Uid: cog.ToPtr("${source}")}
	//lint:ignore SA1019 Grafana versions before 12 require this format, and later versions still accept it.
	b := dashboard.NewDashboardBuilder(name).Uid(name).Tags([]string{"quorumlock"}).Readonly().
		Refresh("30s").Time("now-3h", "now").Timezone(common.TimeZoneBrowser).Tooltip(dashboard.DashboardCursorSyncCrosshair).
		WithVariable(dashboard.NewDatasourceVariableBuilder("source").Label("Prometheus").Type("prometheus")).
		WithVariable(dashboard.NewQueryVariableBuilder("job").Label("Job").Datasource(source).IncludeAll(true).Multi(true).
			Query(dashboard.StringOrMap{String: cog.ToPtr("label_values(" + metric + ", job)")}).
			Refresh(dashboard.VariableRefreshOnTimeRangeChanged))
	for _, r := range rows {
		b.WithRow(dashboard.NewRowBuilder(r.title))
		for _, p := range r.panels {
			b.WithPanel(p.build(source))
		}
	}
	board, err := b.Build()
	if err != nil {
		return nil, err
	}
	text, err := json.MarshalIndent(board, "", "  ")
	return append(text, '\n'), err
}

func (p panel) build(source common.DataSourceRef) cog.Builder[dashboard.Panel] {
	var targets []cog.Builder[variants.Dataquery]
	for i, q := range p.queries {
		expr := strings.NewReplacer("JOB", `job=~"$job"`, "RATE", "$__rate_interval").Replace(q.expr)
		targets = append(targets, prometheus.NewDataqueryBuilder().Expr(expr).LegendFormat(q.legend).RefId(string(rune('A'+i))).Datasource(source))
	}
	if p.number {
		return stat.NewPanelBuilder().Title(p.title).Description(p.description).Unit(p.unit).Datasource(source).Targets(targets).Height(4).Span(6).
			Thresholds(dashboard.NewThresholdsConfigBuilder().Mode(dashboard.ThresholdsModeAbsolute).Steps([]dashboard.Threshold{
				{Color: "green"}, {Color: "red", Value: cog.ToPtr(0.5)},
			}))
	}
	return timeseries.NewPanelBuilder().Title(p.title).Description(p.description).Unit(p.unit).Datasource(source).Targets(targets).Height(8).Span(12).Min(0)
}
