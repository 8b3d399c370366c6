/* Hides the cryptography extensions, which QEMU's Cortex-A72 has and a Raspberry Pi 4 lacks. */
#define _GNU_SOURCE
#include <dlfcn.h>
#include <sys/auxv.h>

unsigned long getauxval(unsigned long type) {
    unsigned long (*next)(unsigned long) = dlsym(RTLD_NEXT, "getauxval");
    unsigned long hidden = type == AT_HWCAP ? HWCAP_AES | HWCAP_PMULL | HWCAP_SHA1 | HWCAP_SHA2 : 0;
    return next(type) & ~hidden;
}
