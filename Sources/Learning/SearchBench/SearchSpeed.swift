import Base
import DevCluster
import Glibc
import ImageCipher
import ImageEncoder
import Similarity

/// The processor time on one core to embed a picture, and to decrypt and rank a million.
enum SearchSpeed {
  private static let pictures = 1_000_000
  /// The number of pictures to seal. Sealing is slower than opening, so these are opened
  /// repeatedly.
  private static let sealed = 20_000

  static func report(_ encoder: EncoderModel?) -> BenchReport {
    var report = BenchReport()
    var random = SplitMix64(seed: 1)
    func bytes(_ count: Int) -> [UInt8] {
      (0..<count).map { _ in UInt8(bitPattern: Int8(truncatingIfNeeded: random.next() % 81) - 40) }
    }
    if let encoder {
      let network = VisionTransformer(encoder)
      let input = bytes(encoder.configuration.input.byteCount)
      report.add(
        "encode_ms", milliseconds { _ = network.tokens(of: input) }, "embed a picture", "ms")
    }
    let key = SecretBytes(randomCount: 32, entropy: Runtime.entropy)
    let places = [SealedDescriptor.Part.descriptor, .embedding].map {
      (
        place: SealedDescriptor.Place($0, file: 0, frame: 0, model: "radiology-1"),
        count: $0.textBytes
      )
    }
    let sealer = SealedDescriptor(sharedKey: key)
    let texts = (0..<sealed).map { _ in
      let parts = places.map {
        sealer.seal(bytes($0.count), at: $0.place, entropy: Runtime.entropy)
      }
      return (object: ObjectID(marking: bytes(ObjectID.byteCount)), parts: parts)
    }
    var table = DescriptorTable()
    let begin = processorSeconds()
    let memory = residentMebibytes()
    for number in 0..<pictures {
      let text = texts[number % sealed]
      // The worst case: each picture is an object, and so has its own key.
      let cipher = SealedDescriptor(sharedKey: key)
      let opened = zip(text.parts, places).map { cipher.open($0, at: $1.place) ?? [] }
      guard let descriptor = Descriptor(bytes: opened[0]),
        let embedding = Embedding(bytes: opened[1])
      else { preconditionFailure("a sealed descriptor cannot be opened") }
      table.insert(
        .init(
          object: text.object, frame: UInt32(number), descriptor: descriptor,
          patient: UInt64(number), embedding: embedding))
    }
    report.add(
      "open_seconds_1m", processorSeconds() - begin, "open a million embedded pictures", "s")
    report.add(
      "memory_mib_1m", residentMebibytes() - memory, "keep them, without the catalogue", digits: 0,
      "MiB")
    let canvas = bytes(Thumbnail.canvasSide * Thumbnail.canvasSide).map { Float($0) / 255 }
    let search = Search(
      table.pictures,
      for: DescriptorQuery(
        canvas: canvas, content: .init(repeating: 48, count: Descriptor.contentBytes)))
    let encoded = Embedding(bytes: bytes(Embedding.count)).map { Search.Encoded($0, spread: 1) }
    report.add(
      "query_ms_1m", milliseconds { _ = search.nearest(10, oneFor: .patient, encoded: encoded) },
      "rank them", "ms")
    report.add(
      "robust_ms_1m", milliseconds { _ = search.nearest(10, oneFor: .patient) },
      "rank them with --robust", "ms")
    return report
  }

  /// The median of several runs.
  private static func milliseconds(_ body: () -> Void) -> Double {
    let times = (0..<9).map { _ in
      let begin = processorSeconds()
      body()
      return processorSeconds() - begin
    }
    return 1000 * times.sorted()[times.count / 2]
  }

  /// The processor time of this thread, which excludes other work on the machine.
  private static func processorSeconds() -> Double {
    var time = timespec()
    clock_gettime(CLOCK_THREAD_CPUTIME_ID, &time)
    return Double(time.tv_sec) + Double(time.tv_nsec) / 1e9
  }

  private static func residentMebibytes() -> Double {
    let pages = ((try? ProcessTable.text("/proc/self/statm")) ?? "").split(separator: " ")
      .dropFirst().first
    return (pages.flatMap { Double($0) } ?? 0) * Double(getpagesize()) / 1_048_576
  }
}
