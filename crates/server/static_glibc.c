// Static glibc still loads the name-service modules that the host's /etc/nsswitch.conf lists, and some of them crash in a static
// program: systemd's myhostname, for one. So use only the two that are linked in. This runs before main, and so before any lookup.

#include <nss.h>

#if !__GLIBC_PREREQ(2, 34)
#error "a static build needs glibc 2.34 or later, which has the name services files and dns built in"
#endif

__attribute__((constructor)) static void use_built_in_name_services(void) {
    __nss_configure_lookup("hosts", "files dns");
    // Rust's standard library looks the user up when HOME is not set.
    __nss_configure_lookup("passwd", "files");
}
