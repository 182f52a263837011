// The style and the script of the pages that leave the archive (docs/use/handover.md).
#ifndef SFM_SHEET_H
#define SFM_SHEET_H

/// Returns the text of sheet.css.
const char *_Nonnull sfm_sheet_style(void);

/// Returns the text of sheet.js.
const char *_Nonnull sfm_sheet_script(void);

#endif
