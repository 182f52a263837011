import Base
import ImageCipher
import Keys
import Messages
import Similarity

/// Encrypts and decrypts what searches compare of one object's pictures: descriptors, embeddings,
/// and regions, which are the features of the parts of a picture. Only one thread at a time may use
/// it.
public struct PictureCipher {
  private let cipher: SealedDescriptor

  package init(_ keys: ObjectKeys) { cipher = SealedDescriptor(sharedKey: keys.shared) }

  /// Creates the cipher for the descriptors and embeddings of an object's pictures. The object's
  /// key is decrypted from its row with the node's keys in `ring`. `record` needs only its id, its
  /// site and that row.
  public init(keysOf record: ObjectRecord, ring: KeyRing) throws(PipelineError) {
    guard let row = record.rows.first(where: { $0.name == RowName(.object, record.objectID) })
    else { throw .malformedRecord("it lacks the row of its object") }
    let rows = RowCipher(site: record.site, keys: ring)
    if ring.isAt(record.site), let key = try rows.open(row).objectKey {
      self.init(ObjectKeys(own: key))
    } else {
      self.init(ObjectKeys(shared: try rows.openShare(row).object))
    }
  }

  /// Decrypts a picture's descriptor. Returns nil if that fails.
  public func descriptor(of picture: SearchablePicture) -> Descriptor? {
    cipher.open(picture.sealedDescriptor, at: descriptorPlace(picture)).flatMap {
      Descriptor(bytes: $0)
    }
  }

  /// Decrypts a picture's embedding. Returns nil unless the picture has a valid embedding from the
  /// encoder whose `PictureEncoder.id` is `encoder`.
  public func embedding(of picture: SearchablePicture, encoder: UInt64) -> Embedding? {
    guard picture.encoder == encoder, !picture.sealedEmbedding.isEmpty else { return nil }
    let place = place(.embedding, picture.index, String(encoder, radix: 16))
    return cipher.open(picture.sealedEmbedding, at: place).flatMap(Embedding.init(bytes:))
  }

  /// Decrypts a picture's regions: the features of its parts, which a search for a marked area
  /// compares. Returns them as the bytes of `PatchCells`, or nil if the decryption fails.
  public func regions(_ regions: DescribedRegions) -> [UInt8]? {
    let index = PictureIndex(file: regions.file, frame: regions.frame)
    return cipher.open(
      regions.sealedRegions, at: place(.regions, index, String(regions.encoder, radix: 16)))
  }

  /// A picture with its masked code and its descriptor.
  func picture(
    at index: PictureIndex, as description: PictureDescription, by model: HashModel, keys: KeyRing
  ) throws(PipelineError) -> SearchablePicture {
    var code = try CodeMasker(codeSpace: model.codeSpace, keys: keys).current(description.code)
    code.model = model.id
    var picture = SearchablePicture(file: index.file, frame: index.frame, code: code)
    add(descriptor: description.descriptor.bytes, to: &picture)
    return picture
  }

  /// Encrypts a descriptor and stores it in the picture. The picture must already have its masked
  /// hash code, because the encryption authenticates that code too.
  package func add(descriptor: [UInt8], to picture: inout SearchablePicture) {
    picture.sealedDescriptor = cipher.seal(
      descriptor, at: descriptorPlace(picture), entropy: Runtime.entropy)
  }

  /// Changes fields that the descriptor's seal authenticates, and seals it again. A broken seal
  /// stays broken.
  func change(_ picture: inout SearchablePicture, _ body: (inout SearchablePicture) throws -> Void)
    rethrows
  {
    let descriptor = cipher.open(picture.sealedDescriptor, at: descriptorPlace(picture))
    try body(&picture)
    if let descriptor { add(descriptor: descriptor, to: &picture) }
  }

  /// Encrypts an embedding and the features of the picture's parts (`regions`), and stores both in
  /// the picture. The picture must already name the encoder that has computed them.
  package func add(embedding: [UInt8], regions: [UInt8], to picture: inout SearchablePicture) {
    let encoder = String(picture.encoder, radix: 16)
    change(&picture) {
      $0.sealedEmbedding = cipher.seal(
        embedding, at: place(.embedding, $0.index, encoder), entropy: Runtime.entropy)
    }
    picture.sealedRegions = cipher.seal(
      regions, at: place(.regions, picture.index, encoder), entropy: Runtime.entropy)
  }

  /// Returns what the descriptor's seal authenticates. That includes the fields that a master could
  /// otherwise change or drop without notice.
  private func descriptorPlace(_ picture: SearchablePicture) -> SealedDescriptor.Place {
    let code = picture.code ?? MaskedCode()
    return SealedDescriptor.Place(
      .descriptor, file: picture.file, frame: picture.frame, model: code.codeSpace,
      fields: [
        UInt64(code.indexKeyVersion), UInt64(code.bits), code.code, code.model, picture.encoder,
        picture.sealedEmbedding.isEmpty ? 0 : 1,
      ])
  }

  private func place(_ part: SealedDescriptor.Part, _ index: PictureIndex, _ model: String)
    -> SealedDescriptor.Place
  {
    SealedDescriptor.Place(part, file: index.file, frame: index.frame, model: model)
  }
}

extension CaseView {
  /// A number that stands for the object's patient in the folds of a head.
  public var patientNumber: UInt64 { UInt64(bigEndian: lineage.patient.bytes, at: 8) ?? 0 }

  /// Returns the embeddings of the object's pictures that come from the encoder with this id.
  public func embeddings(of encoder: UInt64) -> [Embedding] {
    let cipher = pictureCipher()
    return visiblePictures.compactMap { cipher.embedding(of: $0, encoder: encoder) }
  }

  /// Returns the examples for learning a head: the object's pictures that have an embedding from
  /// the encoder with the id `encoder`, each with its class. Only pictures that are not removed and
  /// have exactly one value of the label `key` count.
  ///
  /// - Parameter classify: returns the number of the class for a value of that label, or nil to
  ///   omit the pictures with this value.
  public func labelledPictures(by key: String, encoder: UInt64, classify: (String) -> Int?)
    -> [LabelledPicture]
  {
    let cipher = pictureCipher()
    return visiblePictures.compactMap { picture in
      let file = record.files.first { $0.number == picture.file }.flatMap { FileID($0.fileID) }
      let values = labels(of: file).values(of: key)
      guard values.count == 1, let label = classify(values[0]),
        let embedding = cipher.embedding(of: picture, encoder: encoder),
        let descriptor = cipher.descriptor(of: picture)
      else { return nil }
      return LabelledPicture(
        embedding: embedding, descriptor: descriptor, patient: patientNumber, label: label)
    }
  }
}
