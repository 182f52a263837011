import Base
import ImageEncoder
import Keys
import Messages
import PictureReading
import Similarity

/// Computes the hash codes, descriptors and embeddings of a stored object's pictures again. Its
/// results are updates of the object's record, for the masters.
public struct ObjectCoder: Sendable {
  /// A function that returns the object's decrypted file with the given number.
  public typealias Files = @Sendable (UInt32) async throws -> PlainFile

  private let view: CaseView
  private let readers: ReaderPool
  private let files: Files

  public init(_ view: CaseView, by readers: ReaderPool, files: @escaping Files) {
    self.view = view
    self.readers = readers
    self.files = files
  }

  /// Computes the hash codes and descriptors of all the object's pictures with `model`. Returns an
  /// update of the object's record, for the masters.
  ///
  /// The update replaces the pictures as a whole. So the record must have been fetched with its
  /// regions: the encrypted data that describe the parts of each picture.
  ///
  /// Throws ``Unreadable`` if a file cannot be decoded.
  public func recoded(by model: HashModel, keys: KeyRing) async throws -> RecodedObject {
    var found: [PictureIndex: PictureDescription] = [:]
    for (file, frames) in Self.frames(of: view.record.pictures.map(\.index)) {
      let reading = try await read(file, ReadJob(.listed, frames: frames, model: model))
      if let failure = reading.failure { throw failure }
      for picture in reading.pictures {
        found[PictureIndex(file: file, frame: picture.frame)] = picture.description
      }
    }
    let cipher = view.pictureCipher()
    let hasDamagedEmbedding = view.record.pictures.contains {
      !$0.sealedEmbedding.isEmpty && cipher.embedding(of: $0, encoder: $0.encoder) == nil
    }
    return try RecodedObject(view.record) { picture in
      guard let description = found[picture.index] else {
        throw PipelineError.malformedRecord("it names a frame that its file does not have")
      }
      let new = try cipher.picture(at: picture.index, as: description, by: model, keys: keys)
      picture.code = new.code
      cipher.add(descriptor: description.descriptor.bytes, to: &picture)
      // Without an encoder the object returns to the backlog of embeddings.
      if hasDamagedEmbedding { picture = new }
    }
  }

  /// Makes one more frame of the object searchable: computes its hash code and descriptor, and
  /// returns the update that adds them to the object's record at the masters. Throws ``Unreadable``
  /// if the file cannot be decoded.
  public func describing(_ index: PictureIndex, by model: HashModel, keys: KeyRing) async throws
    -> RecodedObject
  {
    let found = try await read(index.file, ReadJob(.listed, frames: [index.frame], model: model))
      .picture
    guard let description = found.description else { throw Unreadable.crashed }
    let cipher = view.pictureCipher()
    var picture = try cipher.picture(
      at: index, as: description, by: model, keys: keys)
    cipher.change(&picture) { $0.encoder = view.record.coding.encoder }
    return RecodedObject(
      objectID: view.id.bytes, previousDigest: view.record.revision, pictures: [picture], adds: true
    )
  }

  /// Computes an embedding for each picture in `keySlices`, and the data that describe the
  /// picture's parts (regions). Returns an update of the object's record, for the masters. The
  /// update also removes the embeddings and regions of all other pictures of the object.
  ///
  /// A frame that cannot be decoded gets no embedding, but counts as done, so that it is not tried
  /// again and again. The same holds for a frame that shows only noise, unless it has a box.
  ///
  /// - Parameter hasMiddle: whether the object has the middle of its series. It then keeps its
  ///   noise if it has nothing else, so that no series drops out of the search.
  public func embedded(
    _ keySlices: [PictureIndex], by encoder: PictureEncoder, hasMiddle: Bool = true
  ) async throws -> RecodedObject {
    var found: [PictureIndex: (embedding: [UInt8], regions: [UInt8])] = [:]
    /// Returns the slices that it has skipped as noise.
    func embed(_ slices: [PictureIndex], evenNoiseOf kept: [PictureIndex]) async throws
      -> [PictureIndex]
    {
      var noise: [PictureIndex] = []
      for (file, frames) in Self.frames(of: slices) {
        let job = ReadJob(
          .listed, frames: frames, encoderInput: encoder.input, encodesAsShown: true)
        for picture in try await read(file, job).pictures {
          let index = PictureIndex(file: file, frame: picture.frame)
          if picture.queryRemarks.contains(.onlyNoise), !kept.contains(index) {
            noise.append(index)
          } else {
            found[index] = try await encoded(picture, by: encoder)
          }
        }
      }
      return noise
    }
    let noise = try await embed(keySlices, evenNoiseOf: KeySlices.marked(in: view))
    if found.isEmpty, hasMiddle { _ = try await embed(noise, evenNoiseOf: noise) }
    let cipher = view.pictureCipher()
    return RecodedObject(view.record) { picture in
      cipher.change(&picture) {
        $0.encoder = encoder.id
        $0.sealedEmbedding = []
        $0.sealedRegions = []
      }
      guard let parts = found[picture.index] else { return }
      cipher.add(embedding: parts.embedding, regions: parts.regions, to: &picture)
    }
  }

  private func encoded(_ picture: Reading.Picture, by encoder: PictureEncoder) async throws
    -> (embedding: [UInt8], regions: [UInt8])
  {
    let whole = try await encoder.encode(stored: picture.encoderInput, by: readers)
    var parts = whole
    // Boxes lie on the picture that people see. A DICOM picture may be compared turned.
    if let input = picture.shownInput, whole.hasPatches {
      parts = try await encoder.encode(stored: input, by: readers)
    }
    return (whole.embedding.bytes, PatchCells(parts.showing(encoder.input, of: picture.size)).bytes)
  }

  /// Masks an object's hash codes again, under the current version of the key for masking (K_IDX).
  /// Returns an update of the object's record, for the masters.
  ///
  /// The update replaces the pictures as a whole. So `record` must have been fetched with its
  /// regions: the encrypted data that describe the parts of each picture.
  public static func remasked(_ record: ObjectRecord, _ cipher: PictureCipher, keys: KeyRing) throws
    -> RecodedObject
  {
    try RecodedObject(record) { picture in
      guard let code = picture.code else { return }
      try cipher.change(&picture) {
        $0.code = try CodeMasker(codeSpace: code.codeSpace, keys: keys).renewed(code)
      }
    }
  }

  private func read(_ file: UInt32, _ job: ReadJob) async throws -> Reading {
    try await readers.read(files(file), job, for: nil, inBackground: true)
  }

  private static func frames(of pictures: [PictureIndex]) -> [(UInt32, [UInt32])] {
    Dictionary(grouping: pictures.sorted(), by: \.file).sorted { $0.key < $1.key }
      .map { ($0, $1.map(\.frame)) }
  }
}

extension RecodedObject {
  fileprivate init(_ record: ObjectRecord, change: (inout SearchablePicture) throws -> Void)
    rethrows
  {
    var pictures = record.pictures
    for at in pictures.indices { try change(&pictures[at]) }
    self.init(objectID: record.objectID, previousDigest: record.revision, pictures: pictures)
  }
}
