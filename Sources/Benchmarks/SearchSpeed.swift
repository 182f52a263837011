import Base
import Glibc
import ImageCipher
import Similarity

/// The processor time on one core to decrypt and to rank a million stored pictures.
struct SearchSpeed {
  private(set) var queryMilliseconds = 0.0
  private(set) var openSeconds = 0.0

  private static let pictures = 1_000_000
  /// Sealing is slower than opening: seal only this many, and open them repeatedly.
  private static let sealed = 20_000

  init() {
    let key = SecretBytes(randomCount: 32, entropy: SystemEntropy())
    var random = SplitMix64(seed: 1)
    let places = (0..<Self.sealed).map { _ in
      let bytes = (0..<ImageID.byteCount).map { _ in UInt8.random(in: 0...255, using: &random) }
      guard let id = ImageID(bytes) else { preconditionFailure("16 bytes are not an image id") }
      return SealedDescriptor.Place(imageID: id, frame: 0, codeSpace: "radiology-1")
    }
    let texts = places.map { place in
      let values = (0..<Descriptor.byteCount).map { _ in
        UInt8(bitPattern: Int8.random(in: -127...127, using: &random))
      }
      return SealedDescriptor.seal(
        values + place.imageID.bytes, .whole, of: place, owner: "mo-1", under: key, keyVersion: 1,
        entropy: SystemEntropy())
    }
    let opener = DescriptorOpener { _, _, _ in key }
    var table = DescriptorTable()
    let begin = Self.processorSeconds()
    for number in 0..<Self.pictures {
      let at = number % Self.sealed
      guard
        let text = try? opener.open(
          texts[at], .whole, of: places[at], owner: "mo-1", collection: "default"),
        let descriptor = Descriptor(bytes: text),
        let patient = UInt64(bigEndian: text, at: Descriptor.byteCount)
      else { preconditionFailure("a sealed descriptor cannot be opened") }
      table.insert(
        .init(
          image: places[at].imageID, frame: UInt32(number), descriptor: descriptor,
          patient: patient))
    }
    openSeconds = Self.processorSeconds() - begin
    let query = DescriptorQuery(
      canvas: (0..<Thumbnail.canvasSide * Thumbnail.canvasSide).map { _ in
        Float.random(in: 0...1, using: &random)
      }, content: [Int8](repeating: 48, count: Descriptor.contentBytes))
    let times = (0..<7).map { _ in
      let begin = Self.processorSeconds()
      _ = table.pictures.nearest(10, oneFor: .patient, to: query)
      return Self.processorSeconds() - begin
    }
    queryMilliseconds = times.sorted()[times.count / 2] * 1000
  }

  /// The processor time of this thread, which excludes other work on the machine.
  private static func processorSeconds() -> Double {
    var time = timespec()
    clock_gettime(CLOCK_THREAD_CPUTIME_ID, &time)
    return Double(time.tv_sec) + Double(time.tv_nsec) / 1e9
  }
}
