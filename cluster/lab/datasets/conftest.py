"""The checks of data sets use the hospitals of the page's checks."""

from cluster.lab.page.conftest import browser, hospital, new_hospital, shared_hospital, watch_pages

__all__ = ["browser", "hospital", "new_hospital", "shared_hospital", "watch_pages"]
