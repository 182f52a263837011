// The findings that the search learns from reports.
