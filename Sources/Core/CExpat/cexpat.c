// SwiftPM needs a source file in each target.
#include "cexpat.h"
