// SentencePiece, the tokenizer of the sentence model. No exception leaves these functions.
#ifndef SFMEDIR_CSENTENCEPIECE_H
#define SFMEDIR_CSENTENCEPIECE_H

#include <stddef.h>
#include <stdint.h>

#ifdef __cplusplus
extern "C" {
#endif

typedef struct SfmedirTokenizer SfmedirTokenizer;

/// Reads a serialized model. Returns NULL if it is invalid.
SfmedirTokenizer *sfmedir_tokenizer_create(const uint8_t *model, size_t size);
void sfmedir_tokenizer_destroy(SfmedirTokenizer *tokenizer);
size_t sfmedir_tokenizer_pieces(const SfmedirTokenizer *tokenizer);

/// Writes the ids of at most `capacity` pieces of a text, and returns their number. Any number of
/// threads can share a tokenizer.
size_t sfmedir_tokenizer_encode(
    const SfmedirTokenizer *tokenizer, const char *text, int32_t *ids, size_t capacity);

#ifdef __cplusplus
}
#endif

#endif
