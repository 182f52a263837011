// Expat, which parses the XML of S3.
#include <expat.h>
