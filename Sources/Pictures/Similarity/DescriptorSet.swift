import Base
import CKernels

/// The descriptors and embeddings of stored pictures in memory, arranged for a fast linear
/// ``Search``.
///
/// The set is a value, and keeps its pictures in chunks. A search uses a copy while
/// ``DescriptorTable`` changes the original; the change copies only the chunk that it affects.
public struct DescriptorSet: Sendable {
  /// A picture of a stored object, with its descriptor, its patient and its embedding.
  public struct Entry: Sendable, Equatable {
    public var object: ObjectID
    /// The number of the picture's file in its object.
    public var file: UInt16
    /// Index of the frame in the file, starting from 0.
    public var frame: UInt32
    public var descriptor: Descriptor
    /// A number that stands for the picture's patient, and is equal for all that patient's
    /// pictures.
    public var patient: UInt64
    public var place: PictureProperties
    /// The picture's embedding, or nil unless it is a key slice that the encoder has processed.
    public var embedding: Embedding?

    public init(
      object: ObjectID, file: UInt16 = 0, frame: UInt32, descriptor: Descriptor, patient: UInt64,
      place: PictureProperties = PictureProperties(), embedding: Embedding? = nil
    ) {
      self.object = object
      self.file = file
      self.frame = frame
      self.descriptor = descriptor
      self.patient = patient
      self.place = place
      self.embedding = embedding
    }
  }

  struct Chunk: Sendable {
    /// The descriptors as [block][pair of values][descriptor][2], the layout of
    /// `sfmedir_descriptor_distances`.
    var values = [Int8](repeating: 0, count: entryCount * Descriptor.byteCount)
    var objects: [ObjectID] = []
    var files: [UInt16] = []
    var frames: [UInt32] = []
    var patients: [UInt64] = []
    var places: [PictureProperties] = []
    var embeddings = EmbeddingRows()

    static let entryCount = 4096
    private static let block = SFMEDIR_DESCRIPTOR_BLOCK

    /// Reserves the full capacity, because arrays that grow can take twice the memory.
    init() {
      objects.reserveCapacity(Self.entryCount)
      files.reserveCapacity(Self.entryCount)
      frames.reserveCapacity(Self.entryCount)
      patients.reserveCapacity(Self.entryCount)
      places.reserveCapacity(Self.entryCount)
    }

    static func descriptor(_ entry: Int, in values: [Int8]) -> Descriptor {
      let own = (0..<Descriptor.byteCount).map { values[position(entry, $0)] }
      return Descriptor(
        appearance: own[..<Descriptor.appearanceBytes],
        content: Array(own[Descriptor.appearanceBytes...]))
    }

    private static func position(_ entry: Int, _ value: Int) -> Int {
      (entry / block * Descriptor.byteCount + value & ~1) * block + entry % block * 2 + value % 2
    }

    subscript(entry: Int) -> Entry {
      get {
        Entry(
          object: objects[entry], file: files[entry], frame: frames[entry],
          descriptor: Self.descriptor(entry, in: values),
          patient: patients[entry], place: places[entry], embedding: embeddings[entry])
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
        objects[entry] = newValue.object
        files[entry] = newValue.file
        frames[entry] = newValue.frame
        patients[entry] = newValue.patient
        places[entry] = newValue.place
        embeddings[entry] = newValue.embedding
      }
    }

    mutating func append(_ entry: Entry) {
      objects.append(entry.object)
      files.append(entry.file)
      frames.append(entry.frame)
      patients.append(entry.patient)
      places.append(entry.place)
      self[objects.count - 1] = entry
    }

    mutating func removeLast() {
      embeddings[objects.count - 1] = nil
      objects.removeLast()
      files.removeLast()
      frames.removeLast()
      patients.removeLast()
      places.removeLast()
    }

    /// Writes the distance from the query to each descriptor of the chunk.
    ///
    /// - Parameter distances: memory for ``entryCount`` values.
    func distances(to query: DescriptorQuery, into distances: UnsafeMutablePointer<UInt32>) {
      let blocks = (objects.count + Self.block - 1) / Self.block
      sfmedir_descriptor_distances(
        values, blocks, query.views, query.viewCount, query.content, distances)
    }
  }

  var chunks: [Chunk] = []
  /// The number of pictures in the set.
  public internal(set) var count = 0

  var embeddedCount: Int { chunks.reduce(0) { $0 + $1.embeddings.count } }

  public init() {}

  func chunk(of position: Int) -> (chunk: Chunk, entry: Int) {
    (chunks[position / Chunk.entryCount], position % Chunk.entryCount)
  }

  subscript(position: Int) -> Entry {
    get { chunks[position / Chunk.entryCount][position % Chunk.entryCount] }
    set { chunks[position / Chunk.entryCount][position % Chunk.entryCount] = newValue }
  }

  public mutating func append(_ entry: Entry) {
    if count % Chunk.entryCount == 0 { chunks.append(Chunk()) }
    chunks[chunks.count - 1].append(entry)
    count += 1
  }

  mutating func removeLast() {
    count -= 1
    chunks[chunks.count - 1].removeLast()
    if count % Chunk.entryCount == 0 { chunks.removeLast() }
  }
}
