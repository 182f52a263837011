#include "include/csentencepiece.h"

#include <sentencepiece_processor.h>

#include <algorithm>
#include <memory>

struct SfmedirTokenizer {
    sentencepiece::SentencePieceProcessor processor;
};

SfmedirTokenizer *sfmedir_tokenizer_create(const uint8_t *model, size_t size) try {
    auto tokenizer = std::make_unique<SfmedirTokenizer>();
    const auto status =
        tokenizer->processor.LoadFromSerializedProto({reinterpret_cast<const char *>(model), size});
    return status.ok() ? tokenizer.release() : nullptr;
} catch (const std::exception &) {
    return nullptr;
}

void sfmedir_tokenizer_destroy(SfmedirTokenizer *tokenizer) { delete tokenizer; }

size_t sfmedir_tokenizer_pieces(const SfmedirTokenizer *tokenizer) {
    return size_t(tokenizer->processor.GetPieceSize());
}

size_t sfmedir_tokenizer_encode(
    const SfmedirTokenizer *tokenizer, const char *text, int32_t *ids, size_t capacity) try {
    std::vector<int> all;
    if (!tokenizer->processor.Encode(text, &all).ok()) return 0;
    const size_t count = std::min(all.size(), capacity);
    std::copy_n(all.begin(), count, ids);
    return count;
} catch (const std::exception &) {
    return 0;
}
