/// Sentences that tell the installing person which failures a cluster on one server survives, given
/// the folders and buckets (stores) of its slaves.
package struct Survival {
  package let lines: [String]

  /// - Parameter locked: the buckets that a test has shown to have Object Lock.
  package init(_ stores: [Store], locked: [Store]) {
    let folders = stores.filter { $0.folder != nil }
    var lines = ["It survives a power failure, and the loss of any one store."]
    if stores.count == 3 {
      lines.append(
        "Any two of the three stores have every file. While one is away, uploads are refused;"
          + " four stores keep them running.")
    }
    if folders.count <= 1 {
      lines.append(
        "It survives the loss of this server\(folders.isEmpty ? " together with one bucket" : ""),"
          + " except for the last minute of work.")
    } else {
      lines.append("It does NOT survive a fire or a theft that takes the disks of two folders.")
    }
    lines += SharedCarrier.all(among: stores).map { "It does NOT survive the loss of \($0)." }
    let buckets = stores.filter { $0.folder == nil }.map(\.description)
    let open = buckets.filter { !locked.map(\.description).contains($0) }
    lines.append(
      folders.count <= 1 && open.isEmpty
        ? "An intruder with root on this server can read everything. Object Lock keeps the buckets."
        : "An intruder with root on this server can read and destroy everything.")
    lines += open.map { "\($0) has NO Object Lock: its credentials can delete its data." }
    self.lines =
      lines + ["While this server is down, nobody can work. 'sfmedir join' adds machines."]
  }
}
