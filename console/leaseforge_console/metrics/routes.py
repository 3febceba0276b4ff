"""Routes of the metrics pages."""

from leaseforge_console.pages import metrics

routes = [metrics.show_metrics]
