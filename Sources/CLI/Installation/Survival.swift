/// Sentences that tell the installing person which failures a cluster on one server survives, given
/// the folders and buckets (stores) of its slaves.
package struct Survival {
  package let lines: [String]

  package init(_ stores: [Store]) {
    let folders = stores.filter { $0.folder != nil }
    var lines = ["It survives a power failure, and the loss of any one store."]
    if stores.count == 3 {
      lines.append(
        "Any two of the three stores have every file. While one is away, uploads may stop.")
    }
    if folders.count <= 1 {
      lines.append(
        "It survives the loss of this server\(folders.isEmpty ? " together with one bucket" : ""),"
          + " except for the last minute of work.")
    } else {
      lines.append("It does NOT survive a fire or a theft that takes the disks of two folders.")
    }
    for group in Dictionary(grouping: stores, by: \.carrier).sorted(by: { $0.key < $1.key })
    where group.value.count > 1 {
      let names = group.value.map(\.description).joined(separator: ", ")
      let carrier = group.value[0].folder == nil ? "provider" : "disk"
      lines.append("It does NOT survive the loss of the one \(carrier) that has \(names).")
    }
    lines.append(
      "An intruder with root on this server can read and destroy everything."
        + (folders.count <= 1 ? " Object Lock keeps the buckets." : ""))
    self.lines =
      lines + ["While this server is down, nobody can work. 'sfmedir join' adds machines."]
  }
}
