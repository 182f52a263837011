// The starter lists of findings (docs/design/search.md#learning-from-reports).
#ifndef SFM_FINDINGS_H
#define SFM_FINDINGS_H

/// Returns the text of starter.txt.
const char *_Nonnull sfm_starter_findings(void);

#endif
