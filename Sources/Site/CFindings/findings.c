#include "sfm_findings.h"

#pragma clang diagnostic ignored "-Wc23-extensions"

static const unsigned char text[] = {
#embed "starter.txt" suffix(, 0)
};

const char *sfm_starter_findings(void) { return (const char *)text; }
