import Base
import ImagePipeline
import Messages
import Similarity

/// The indexed pictures that one similarity search may compare: a function that fetches candidates
/// from the index, and the filter that restricts them.
package struct SearchedPictures: Sendable {
  let source: CandidateSource
  package var scope: SearchScope

  /// Fetches from the index the pictures that may be among the `count` patients, series or pictures
  /// nearest to `query`. Returns a search that ranks these pictures.
  ///
  /// - Parameters:
  ///   - encoded: the query's embedding, or nil to compare only descriptors.
  ///   - examples: the pictures that a person has marked as like or unlike the wanted ones.
  package func search(
    for query: DescriptorQuery, _ encoded: Search.Encoded?, count: Int, of unit: ResultUnit,
    examples: [Feedback.Example] = []
  ) async throws -> Search {
    try await Search(
      for: CandidateQuery(query, encoded, examples: examples, in: scope, count: count, of: unit),
      from: source)
  }
}

/// The decrypted pictures of one record.
struct OpenedPictures {
  private(set) var entries: [DescriptorSet.Entry] = []
  private(set) var failures = 0

  /// The most pictures of a record, which is the masters' limit (docs/formats/replicated-log.md).
  private static let maximumCount = 64

  /// Decrypts the descriptors and embeddings of a record. The content part of a descriptor of
  /// another code space cannot be compared, so it becomes zeros.
  ///
  /// - Parameter patient: a secret hash of site and id, so that no site can hide the pictures of
  ///   another one behind its own.
  init(
    _ view: CaseView, at place: PictureProperties, patient: Int64, coding: Coding,
    _ encoders: EncoderTable
  ) {
    // An object keeps the embeddings of any known encoder until it gets those of its own.
    let slot = encoders.slot(of: view.record.coding.encoder)
    var place = place
    place.encoder = slot ?? encoders.slot(ofModality: view.summary.common?.dicom?.modality ?? "")
    let cipher = view.pictureCipher()
    for picture in view.visiblePictures.prefix(Self.maximumCount) {
      guard let descriptor = cipher.descriptor(of: picture) else {
        failures += 1
        continue
      }
      let isComparable = picture.code?.codeSpace == coding.codeSpace
      entries.append(
        DescriptorSet.Entry(
          object: view.id, file: UInt16(picture.file), frame: picture.frame,
          descriptor: isComparable ? descriptor : descriptor.withoutContent,
          patient: UInt64(bitPattern: patient), place: place,
          embedding: slot.flatMap {
            cipher.embedding(of: picture, encoder: encoders.all[Int($0)].id)
          }))
    }
  }
}
