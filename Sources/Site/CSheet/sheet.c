#include "sfm_sheet.h"

#pragma clang diagnostic ignored "-Wc23-extensions"

static const unsigned char style[] = {
#embed "sheet.css" suffix(, 0)
};

static const unsigned char script[] = {
#embed "sheet.js" suffix(, 0)
};

const char *sfm_sheet_style(void) { return (const char *)style; }
const char *sfm_sheet_script(void) { return (const char *)script; }
