import Base
import CKernels

/// Descriptors in memory, arranged for a fast linear search.
///
/// This is a value. A search uses a copy while ``DescriptorTable`` changes the original; the change
/// copies only one chunk.
public struct DescriptorSet: Sendable {
  /// A picture of a stored image.
  public struct Entry: Sendable, Equatable {
    public var image: ImageID
    /// Index of the frame in the file, starting from 0.
    public var frame: UInt32
    public var descriptor: Descriptor
    /// Equal for all pictures of a patient.
    public var patient: UInt64
    public var place: SeriesPlace

    public init(
      image: ImageID, frame: UInt32, descriptor: Descriptor, patient: UInt64,
      place: SeriesPlace = SeriesPlace()
    ) {
      (self.image, self.frame, self.descriptor) = (image, frame, descriptor)
      (self.patient, self.place) = (patient, place)
    }
  }

  /// A result of a search.
  public struct Match: Sendable, Comparable {
    public var image: ImageID
    public var frame: UInt32
    public var patient: UInt64
    public var series: UInt32
    public var distance: Int
    /// The scope has put it behind all others.
    var isPostponed = false

    public static func < (left: Match, right: Match) -> Bool {
      guard left.isPostponed == right.isPostponed else { return right.isPostponed }
      return (left.distance, left.image, left.frame) < (right.distance, right.image, right.frame)
    }
  }

  struct Chunk: Sendable {
    /// [block][pair of values][descriptor][2], the layout of `sfmedir_descriptor_distances`.
    var values = [Int8](repeating: 0, count: entryCount * Descriptor.byteCount)
    var images: [ImageID] = []
    var frames: [UInt32] = []
    var patients: [UInt64] = []
    var places: [SeriesPlace] = []

    static let entryCount = 4096
    private static let block = SFMEDIR_DESCRIPTOR_BLOCK

    private static func position(_ entry: Int, _ value: Int) -> Int {
      (entry / block * Descriptor.byteCount + value & ~1) * block + entry % block * 2 + value % 2
    }

    subscript(entry: Int) -> Entry {
      get {
        let values = (0..<Descriptor.byteCount).map { self.values[Self.position(entry, $0)] }
        return Entry(
          image: images[entry], frame: frames[entry],
          descriptor: Descriptor(
            appearance: values[..<Descriptor.appearanceBytes],
            content: Array(values[Descriptor.appearanceBytes...])),
          patient: patients[entry], place: places[entry])
      }
      set {
        let first = Self.position(entry, 0)
        values.withUnsafeMutableBufferPointer { values in
          newValue.descriptor.withValues { numbers in
            for at in stride(from: 0, to: Descriptor.byteCount, by: 2) {
              values[first + at * Self.block] = numbers[at]
              values[first + at * Self.block + 1] = numbers[at + 1]
            }
          }
        }
        (images[entry], frames[entry]) = (newValue.image, newValue.frame)
        (patients[entry], places[entry]) = (newValue.patient, newValue.place)
      }
    }

    mutating func append(_ entry: Entry) {
      images.append(entry.image)
      frames.append(entry.frame)
      patients.append(entry.patient)
      places.append(entry.place)
      self[images.count - 1] = entry
    }

    mutating func removeLast() {
      images.removeLast()
      frames.removeLast()
      patients.removeLast()
      places.removeLast()
    }

    /// - Parameter distances: memory for ``entryCount`` values.
    func distances(to query: DescriptorQuery, into distances: UnsafeMutablePointer<UInt32>) {
      let blocks = (images.count + Self.block - 1) / Self.block
      sfmedir_descriptor_distances(
        values, blocks, query.views, query.viewCount, query.content, distances)
    }
  }

  var chunks: [Chunk] = []
  /// Number of pictures.
  public internal(set) var count = 0

  public init() {}

  subscript(position: Int) -> Entry {
    get { chunks[position / Chunk.entryCount][position % Chunk.entryCount] }
    set { chunks[position / Chunk.entryCount][position % Chunk.entryCount] = newValue }
  }

  mutating func append(_ entry: Entry) {
    if count % Chunk.entryCount == 0 { chunks.append(Chunk()) }
    chunks[chunks.count - 1].append(entry)
    count += 1
  }

  mutating func removeLast() {
    count -= 1
    chunks[chunks.count - 1].removeLast()
    if count % Chunk.entryCount == 0 { chunks.removeLast() }
  }

  // MARK: - Searching

  /// The best picture of each of the nearest units, sorted by distance, image and frame.
  public func nearest(
    _ limit: Int, oneFor unit: ResultUnit, to query: DescriptorQuery,
    in scope: SearchScope = SearchScope()
  ) -> [Match] {
    guard limit > 0, count > 0 else { return [] }
    let distances = self.distances(to: query, in: scope)
    // A patient may have thousands of pictures that are closer than those of any other patient.
    var wanted = unit == .picture ? limit : 16 * limit
    while true {
      let pictures = nearest(wanted, by: distances)
      let matches = unit.first(limit, of: pictures)
      if matches.count == limit || pictures.count < wanted { return matches }
      wanted *= 8
    }
  }

  /// Marks in the bits above a distance, which is at most 64 * 254^2.
  private static let (postponed, excluded): (UInt32, UInt32) = (1 << 22, 1 << 23)

  private func distances(to query: DescriptorQuery, in scope: SearchScope) -> [UInt32] {
    let room = chunks.count * Chunk.entryCount
    return [UInt32](unsafeUninitializedCapacity: room) { distances, written in
      for (number, chunk) in chunks.enumerated() {
        let start = distances.baseAddress! + number * Chunk.entryCount
        chunk.distances(to: query, into: start)
        if scope.treatsAllAlike { continue }
        for (entry, place) in chunk.places.enumerated() {
          if !scope.admits(place) {
            start[entry] = Self.excluded
          } else if scope.postpones(place, at: start[entry]) {
            start[entry] |= Self.postponed
          }
        }
      }
      written = count
    }
  }

  /// At least `wanted` of the nearest pictures, or all in the scope, sorted.
  private func nearest(_ wanted: Int, by distances: [UInt32]) -> [Match] {
    let radius = min(Self.radius(holding: wanted, distances), Self.excluded)
    var matches: [Match] = []
    for (position, distance) in distances.enumerated() where distance < radius {
      let (chunk, entry) = (chunks[position / Chunk.entryCount], position % Chunk.entryCount)
      matches.append(
        Match(
          image: chunk.images[entry], frame: chunk.frames[entry], patient: chunk.patients[entry],
          series: chunk.places[entry].series, distance: Int(distance & ~Self.postponed),
          isPostponed: distance >= Self.postponed))
    }
    return matches.sorted()
  }

  /// A radius that contains at least `wanted` pictures and few more.
  private static func radius(holding wanted: Int, _ distances: [UInt32]) -> UInt32 {
    let shift: UInt32 = 8
    var counts = [Int](repeating: 0, count: Int(excluded >> shift) + 1)
    for distance in distances { counts[Int(distance >> shift)] += 1 }
    var sum = 0
    for (bucket, count) in counts.enumerated() {
      sum += count
      if sum >= wanted { return UInt32(bucket + 1) << shift }
    }
    return .max
  }
}
