//! Generates docs/reference/alerts.md from the rules that we ship.

use serde_json::Value;
use skips::reference::{check, table};

use super::{config, yaml};

#[test]
fn the_reference_of_alerts_is_current() {
    let file = yaml::documents(&config("prometheus-alerts.yml")).remove(0);
    let groups = file["groups"].as_array().unwrap();
    let rules = groups.iter().flat_map(|group| group["rules"].as_array().unwrap());
    let rows = table(["alert", "severity", "fires after", "meaning and action"], rules.map(row));
    let body = format!(
        "The expressions and their thresholds are in [the file of rules](configs/prometheus-alerts.yml). \
         [Monitoring](docs/monitoring.md) says how to load it, and [Metrics](docs/reference/metrics.md) explains what \
         the rules read.\n\n{rows}"
    );
    check("alerts", "Alerts", "the alert rules", "--test node reference", &body);
}

fn row(rule: &Value) -> [String; 4] {
    let (name, annotations) = (rule["alert"].as_str().unwrap(), &rule["annotations"]);
    let description = annotations["description"].as_str().unwrap_or_default();
    assert!(description.len() > 40, "the description of {name} must say what it means and what to do");
    let link = annotations["manual"].as_str().map(|page| format!(" [More]({page})"));
    [
        format!("`{name}`"),
        rule["labels"]["severity"].as_str().unwrap().to_owned(),
        rule["for"].as_str().unwrap_or("at once").to_owned(),
        format!("{description}{}", link.unwrap_or_default()),
    ]
}
