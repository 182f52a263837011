import Base
import Enrollment
import ImageCipher
import Keys
import Messages
import Similarity

/// A picture of a record, in plain text.
struct PlainPicture {
  var frame: UInt32
  var code = MaskedCode()
  /// The descriptor and the tokens of patient and study, or empty.
  var descriptor: [UInt8] = []
  var encoder: UInt64 = 0
  /// Both are empty unless it is a key slice.
  var embedding: [UInt8] = []
  var regions: [UInt8] = []

  /// Sets the code and the descriptor.
  mutating func describe(
    as description: PictureDescription, by model: HashModel, tokens: [UInt8], keys: KeyRing
  ) throws(PipelineError) {
    code = try CodeMasker(codeSpace: model.codeSpace, keys: keys).current(description.code)
    code.model = model.id
    descriptor = description.descriptor.bytes + tokens
  }

  func sealed(
    in id: ImageID, owner: String, under current: (version: UInt32, key: SecretBytes),
    entropy: any Entropy
  ) -> SearchablePicture {
    func sealed(_ text: [UInt8], _ part: SealedDescriptor.Part, _ place: SealedDescriptor.Place)
      -> [UInt8]
    {
      if text.isEmpty { return [] }
      return SealedDescriptor.seal(
        text, part, of: place, owner: owner, under: current.key, keyVersion: current.version,
        entropy: entropy)
    }
    let codePlace = SealedDescriptor.Place(imageID: id, frame: frame, codeSpace: code.codeSpace)
    let place = SealedDescriptor.Place(imageID: id, frame: frame, encoder: encoder)
    return SearchablePicture(
      frame: frame, code: code, sealedDescriptor: sealed(descriptor, .whole, codePlace),
      sealedRegions: sealed(regions, .regions, place),
      sealedEmbedding: sealed(embedding, .embedding, place), encoder: encoder)
  }
}

extension PlainPicture {
  init(
    _ picture: SearchablePicture, in id: ImageID, of collection: CollectionName,
    opener: DescriptorOpener
  ) throws(PipelineError) {
    func opened(_ sealed: [UInt8], _ part: SealedDescriptor.Part, _ place: SealedDescriptor.Place)
      throws(PipelineError) -> [UInt8]
    {
      if sealed.isEmpty { return [] }
      return try ImageOpener.opening("a descriptor") { () throws(SealedRecordError) in
        try opener.open(
          sealed, part, of: place, owner: collection.owner, collection: collection.name)
      }
    }
    guard let code = picture.code else { throw .malformedRecord("a picture has no code") }
    let codePlace = SealedDescriptor.Place(
      imageID: id, frame: picture.frame, codeSpace: code.codeSpace)
    let place = SealedDescriptor.Place(imageID: id, frame: picture.frame, encoder: picture.encoder)
    self.init(
      frame: picture.frame, code: code,
      descriptor: try opened(picture.sealedDescriptor, .whole, codePlace))
    // Damage to what can be computed again must not block a reseal.
    if let embedding = try? opened(picture.sealedEmbedding, .embedding, place),
      let regions = try? opened(picture.sealedRegions, .regions, place)
    {
      (encoder, self.embedding, self.regions) = (picture.encoder, embedding, regions)
    }
  }
}

extension [SearchablePicture] {
  /// If one picture has lost its embedding, the whole image returns to the owner's backlog.
  mutating func alignEncoders() {
    guard contains(where: { $0.encoder == 0 }) else { return }
    for at in indices {
      (self[at].encoder, self[at].sealedEmbedding, self[at].sealedRegions) = (0, [], [])
    }
  }
}
