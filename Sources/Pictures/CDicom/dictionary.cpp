#include "include/cdicom.h"

#include "dcmtk/config/osconfig.h"

#include "dcmtk/dcmdata/dcdicent.h"
#include "dcmtk/dcmdata/dcdict.h"

namespace {

struct Dictionary {
    const DcmDataDictionary &entries = dcmDataDict.rdlock();
    ~Dictionary() { dcmDataDict.rdunlock(); }
};

}

uint16_t sfmedir_dicom_type(uint32_t tag) try {
    const Dictionary dictionary;
    const DcmDictEntry *entry =
        dictionary.entries.findEntry(DcmTagKey(tag >> 16, tag & 0xFFFF), nullptr);
    if (!entry) return 0;
    const DcmEVR type = entry->getEVR();
    const bool is_words = type == EVR_ox || type == EVR_px || type == EVR_lt;
    const char *name = type == EVR_xs ? "xs" : is_words ? "OW" : entry->getVR().getValidVRName();
    return uint16_t(name[0] << 8 | name[1]);
} catch (...) {
    return 0;
}

uint32_t sfmedir_dicom_tag(const char *keyword) try {
    const Dictionary dictionary;
    const DcmDictEntry *entry = dictionary.entries.findEntry(keyword);
    return entry ? uint32_t(entry->getGroup()) << 16 | entry->getElement() : 0;
} catch (...) {
    return 0;
}
